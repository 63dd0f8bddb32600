"""The files of the image import each other by name, because they lie beside its entry point."""

import sys

from tests.compat.image.building import EXAMPLE

sys.path.append(str(EXAMPLE))
