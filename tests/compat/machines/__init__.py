"""The README on machines that differ from a developer's: `make test-machines`."""
