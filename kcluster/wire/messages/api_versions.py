"""ApiVersions (18): which requests the broker supports, in which versions.

Versions 0-5, flexible from 3.

Nearly every client sends this request first, when it does not know yet which versions the broker
supports. So the response header is always v0, even where the body is flexible. A request in an
unsupported version gets a response with UNSUPPORTED_VERSION and the supported range, in a v0 body.

  3   the client's name and version (KIP-511); features (KIP-584)
  4   features may have a lowest version of 0; below v4 such features are left out
  5   the cluster and the broker that the client expects; REBOOTSTRAP_REQUIRED (KIP-1242)

Sources: KIP-35, KIP-511, KIP-584, KIP-1022, KIP-1242.
"""

from __future__ import annotations

from typing import Annotated

from kcluster.wire.apis import ApiMessage
from kcluster.wire.codec.fields import Struct
from kcluster.wire.codec.types import Bool, Int16, Int32, Int64, String, versions


class ApiVersionsRequest(ApiMessage):
    client_software_name: Annotated[String, versions("3+")] = ""
    client_software_version: Annotated[String, versions("3+")] = ""
    cluster_id: Annotated[String | None, versions("5+", nullable="5+")] = None
    node_id: Annotated[Int32, versions("5+")] = -1


class ApiVersion(Struct):
    api_key: Annotated[Int16, versions("0+")] = 0
    min_version: Annotated[Int16, versions("0+")] = 0
    max_version: Annotated[Int16, versions("0+")] = 0


class SupportedFeatureKey(Struct):
    name: Annotated[String, versions("3+")] = ""
    min_version: Annotated[Int16, versions("3+")] = 0
    max_version: Annotated[Int16, versions("3+")] = 0


class FinalizedFeatureKey(Struct):
    name: Annotated[String, versions("3+")] = ""
    max_version_level: Annotated[Int16, versions("3+")] = 0
    min_version_level: Annotated[Int16, versions("3+")] = 0


class ApiVersionsResponse(ApiMessage):
    error_code: Annotated[Int16, versions("0+")] = 0
    api_keys: Annotated[list[ApiVersion], versions("0+")] = []
    throttle_time_ms: Annotated[Int32, versions("1+")] = 0
    supported_features: Annotated[
        list[SupportedFeatureKey], versions("3+", tag=0, tagged="3+")
    ] = []
    finalized_features_epoch: Annotated[Int64, versions("3+", tag=1, tagged="3+")] = -1
    """Rises with every change of the features; -1 if unknown."""
    finalized_features: Annotated[
        list[FinalizedFeatureKey], versions("3+", tag=2, tagged="3+")
    ] = []
    zk_migration_ready: Annotated[Bool, versions("3+", tag=3, tagged="3+")] = False
