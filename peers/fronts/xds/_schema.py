"""The part of Envoy's API (github.com/envoyproxy/data-plane-api) that this front reads or writes.

To use another field, copy its name, number, type and `oneof` from Envoy's `.proto` file;
tests/interop/test_xds_schema.py compares them. Protobuf skips other fields in a request.
"""

from typing import Final, Literal, NamedTuple


class Field(NamedTuple):
    """A field of a message."""

    number: int
    type: str
    """A scalar type; or the end of the name of an enum, a message or a well-known type."""
    label: Literal["", "repeated", "map"] = ""
    """The keys of a map are strings."""
    oneof: str = ""


MESSAGES: Final[dict[str, dict[str, Field]]] = {
    # The protocol
    "envoy.service.discovery.v3.DiscoveryRequest": {
        "version_info": Field(1, "string"),
        "node": Field(2, "Node"),
        "resource_names": Field(3, "string", "repeated"),
        "type_url": Field(4, "string"),
        "response_nonce": Field(5, "string"),
        "error_detail": Field(6, "Status"),
    },
    "envoy.config.core.v3.Node": {
        "id": Field(1, "string"),
        "cluster": Field(2, "string"),
        "metadata": Field(3, "Struct"),
        "locality": Field(4, "Locality"),
        "user_agent_name": Field(6, "string"),
        "user_agent_build_version": Field(8, "BuildVersion", oneof="user_agent_version_type"),
    },
    "envoy.config.core.v3.Locality": {
        "region": Field(1, "string"),
        "zone": Field(2, "string"),
    },
    "envoy.config.core.v3.BuildVersion": {
        "version": Field(1, "SemanticVersion"),
    },
    "envoy.type.v3.SemanticVersion": {
        "major_number": Field(1, "uint32"),
        "minor_number": Field(2, "uint32"),
    },
    "google.rpc.Status": {
        "message": Field(2, "string"),
    },
    "envoy.service.discovery.v3.DiscoveryResponse": {
        "version_info": Field(1, "string"),
        "resources": Field(2, "Any", "repeated"),
        "type_url": Field(4, "string"),
        "nonce": Field(5, "string"),
    },
    "envoy.service.discovery.v3.DeltaDiscoveryRequest": {
        "node": Field(1, "Node"),
        "type_url": Field(2, "string"),
        "resource_names_subscribe": Field(3, "string", "repeated"),
        "resource_names_unsubscribe": Field(4, "string", "repeated"),
        "initial_resource_versions": Field(5, "string", "map"),
        "response_nonce": Field(6, "string"),
        "error_detail": Field(7, "Status"),
    },
    "envoy.service.discovery.v3.DeltaDiscoveryResponse": {
        "resources": Field(2, "Resource", "repeated"),
        "type_url": Field(4, "string"),
        "nonce": Field(5, "string"),
        "removed_resources": Field(6, "string", "repeated"),
    },
    "envoy.service.discovery.v3.Resource": {
        "version": Field(1, "string"),
        "resource": Field(2, "Any"),
        "name": Field(3, "string"),
    },
    # Listeners
    "envoy.config.listener.v3.Listener": {
        "name": Field(1, "string"),
        "address": Field(2, "Address"),
        "traffic_direction": Field(16, "TrafficDirection"),
        "api_listener": Field(19, "ApiListener"),
        "default_filter_chain": Field(25, "FilterChain"),
    },
    "envoy.config.core.v3.Address": {
        "socket_address": Field(1, "SocketAddress", oneof="address"),
    },
    "envoy.config.core.v3.SocketAddress": {
        "address": Field(2, "string"),
        "port_value": Field(3, "uint32", oneof="port_specifier"),
    },
    "envoy.config.listener.v3.ApiListener": {
        "api_listener": Field(1, "Any"),
    },
    "envoy.config.listener.v3.FilterChain": {
        "filters": Field(3, "Filter", "repeated"),
    },
    "envoy.config.listener.v3.Filter": {
        "name": Field(1, "string"),
        "typed_config": Field(4, "Any", oneof="config_type"),
    },
    "envoy.extensions.filters.network.http_connection_manager.v3.HttpConnectionManager": {
        "rds": Field(3, "Rds", oneof="route_specifier"),
        "route_config": Field(4, "RouteConfiguration", oneof="route_specifier"),
        "http_filters": Field(5, "HttpFilter", "repeated"),
    },
    "envoy.extensions.filters.network.http_connection_manager.v3.Rds": {
        "config_source": Field(1, "ConfigSource"),
        "route_config_name": Field(2, "string"),
    },
    "envoy.config.core.v3.ConfigSource": {
        "api_config_source": Field(2, "ApiConfigSource", oneof="config_source_specifier"),
        "ads": Field(3, "AggregatedConfigSource", oneof="config_source_specifier"),
        "resource_api_version": Field(6, "ApiVersion"),
        "path_config_source": Field(8, "PathConfigSource", oneof="config_source_specifier"),
    },
    "envoy.config.core.v3.ApiConfigSource": {
        "api_type": Field(1, "ApiType"),
        "cluster_names": Field(2, "string", "repeated"),
        "refresh_delay": Field(3, "Duration"),
        "grpc_services": Field(4, "GrpcService", "repeated"),
        "request_timeout": Field(5, "Duration"),
        "transport_api_version": Field(8, "ApiVersion"),
    },
    "envoy.config.core.v3.GrpcService": {
        "envoy_grpc": Field(1, "EnvoyGrpc", oneof="target_specifier"),
    },
    "envoy.config.core.v3.GrpcService.EnvoyGrpc": {
        "cluster_name": Field(1, "string"),
    },
    "envoy.config.core.v3.AggregatedConfigSource": {},
    "envoy.config.core.v3.PathConfigSource": {
        "path": Field(1, "string"),
    },
    "envoy.extensions.filters.network.http_connection_manager.v3.HttpFilter": {
        "name": Field(1, "string"),
        "typed_config": Field(4, "Any", oneof="config_type"),
    },
    "envoy.extensions.filters.http.router.v3.Router": {},
    # Routes
    "envoy.config.route.v3.RouteConfiguration": {
        "name": Field(1, "string"),
        "virtual_hosts": Field(2, "VirtualHost", "repeated"),
        "vhds": Field(9, "Vhds"),
    },
    "envoy.config.route.v3.VirtualHost": {
        "name": Field(1, "string"),
        "domains": Field(2, "string", "repeated"),
        "routes": Field(3, "Route", "repeated"),
    },
    "envoy.config.route.v3.Route": {
        "match": Field(1, "RouteMatch"),
        "route": Field(2, "RouteAction", oneof="action"),
        "direct_response": Field(7, "DirectResponseAction", oneof="action"),
        "request_headers_to_add": Field(9, "HeaderValueOption", "repeated"),
        "response_headers_to_add": Field(10, "HeaderValueOption", "repeated"),
        "response_headers_to_remove": Field(11, "string", "repeated"),
        "non_forwarding_action": Field(18, "NonForwardingAction", oneof="action"),
        "request_body_buffer_limit": Field(20, "UInt64Value"),
    },
    "envoy.config.route.v3.RouteMatch": {
        "prefix": Field(1, "string", oneof="path_specifier"),
        "headers": Field(6, "HeaderMatcher", "repeated"),
        "connect_matcher": Field(12, "ConnectMatcher", oneof="path_specifier"),
    },
    "envoy.config.route.v3.HeaderMatcher": {
        "name": Field(1, "string"),
        "present_match": Field(7, "bool", oneof="header_match_specifier"),
        "invert_match": Field(8, "bool"),
        "string_match": Field(13, "StringMatcher", oneof="header_match_specifier"),
    },
    "envoy.type.matcher.v3.StringMatcher": {
        "exact": Field(1, "string", oneof="match_pattern"),
        "prefix": Field(2, "string", oneof="match_pattern"),
        "suffix": Field(3, "string", oneof="match_pattern"),
        "safe_regex": Field(5, "RegexMatcher", oneof="match_pattern"),
        "ignore_case": Field(6, "bool"),
    },
    "envoy.type.matcher.v3.RegexMatcher": {
        "regex": Field(2, "string"),
    },
    "envoy.config.route.v3.RouteMatch.ConnectMatcher": {},
    "envoy.config.route.v3.RouteAction": {
        "cluster": Field(1, "string", oneof="cluster_specifier"),
        "weighted_clusters": Field(3, "WeightedCluster", oneof="cluster_specifier"),
        "timeout": Field(8, "Duration"),
        "retry_policy": Field(9, "RetryPolicy"),
        "upgrade_configs": Field(25, "UpgradeConfig", "repeated"),
    },
    "envoy.config.route.v3.WeightedCluster": {
        "clusters": Field(1, "ClusterWeight", "repeated"),
    },
    "envoy.config.route.v3.WeightedCluster.ClusterWeight": {
        "name": Field(1, "string"),
        "weight": Field(2, "UInt32Value"),
    },
    "envoy.config.route.v3.RetryPolicy": {
        "retry_on": Field(1, "string"),
        "num_retries": Field(2, "UInt32Value"),
        "retry_priority": Field(4, "RetryPriority"),
        "retry_host_predicate": Field(5, "RetryHostPredicate", "repeated"),
        "host_selection_retry_max_attempts": Field(6, "int64"),
        "retriable_headers": Field(9, "HeaderMatcher", "repeated"),
    },
    "envoy.config.route.v3.RetryPolicy.RetryPriority": {
        "name": Field(1, "string"),
        "typed_config": Field(3, "Any", oneof="config_type"),
    },
    "envoy.config.route.v3.RetryPolicy.RetryHostPredicate": {
        "name": Field(1, "string"),
        "typed_config": Field(3, "Any", oneof="config_type"),
    },
    "envoy.config.route.v3.RouteAction.UpgradeConfig": {
        "upgrade_type": Field(1, "string"),
        "connect_config": Field(3, "ConnectConfig"),
    },
    "envoy.config.route.v3.RouteAction.UpgradeConfig.ConnectConfig": {},
    "envoy.config.route.v3.DirectResponseAction": {
        "status": Field(1, "uint32"),
        "body": Field(2, "DataSource"),
    },
    "envoy.config.core.v3.DataSource": {
        "filename": Field(1, "string", oneof="specifier"),
        "inline_string": Field(3, "string", oneof="specifier"),
    },
    "envoy.config.core.v3.HeaderValueOption": {
        "header": Field(1, "HeaderValue"),
    },
    "envoy.config.core.v3.HeaderValue": {
        "key": Field(1, "string"),
        "value": Field(2, "string"),
    },
    "envoy.config.route.v3.NonForwardingAction": {},
    "envoy.config.route.v3.Vhds": {
        "config_source": Field(1, "ConfigSource"),
    },
    "envoy.extensions.retry.host.previous_hosts.v3.PreviousHostsPredicate": {},
    "envoy.extensions.retry.priority.previous_priorities.v3.PreviousPrioritiesConfig": {
        "update_frequency": Field(1, "int32"),
    },
    # Clusters
    "envoy.config.cluster.v3.Cluster": {
        "name": Field(1, "string"),
        "type": Field(2, "DiscoveryType", oneof="cluster_discovery_type"),
        "eds_cluster_config": Field(3, "EdsClusterConfig"),
        "connect_timeout": Field(4, "Duration"),
        "circuit_breakers": Field(10, "CircuitBreakers"),
        "outlier_detection": Field(19, "OutlierDetection"),
        "upstream_bind_config": Field(21, "BindConfig"),
        "lb_subset_config": Field(22, "LbSubsetConfig"),
        "transport_socket": Field(24, "TransportSocket"),
        "common_lb_config": Field(27, "CommonLbConfig"),
        "alt_stat_name": Field(28, "string"),
        "upstream_connection_options": Field(30, "UpstreamConnectionOptions"),
        "typed_extension_protocol_options": Field(36, "Any", "map"),
        "transport_socket_matches": Field(43, "TransportSocketMatch", "repeated"),
    },
    "envoy.config.cluster.v3.Cluster.EdsClusterConfig": {
        "eds_config": Field(1, "ConfigSource"),
    },
    "envoy.config.cluster.v3.CircuitBreakers": {
        "thresholds": Field(1, "Thresholds", "repeated"),
    },
    "envoy.config.cluster.v3.CircuitBreakers.Thresholds": {
        "max_connections": Field(2, "UInt32Value"),
        "max_pending_requests": Field(3, "UInt32Value"),
        "max_requests": Field(4, "UInt32Value"),
        "retry_budget": Field(8, "RetryBudget"),
    },
    "envoy.config.cluster.v3.CircuitBreakers.Thresholds.RetryBudget": {
        "budget_percent": Field(1, "Percent"),
        "min_retry_concurrency": Field(2, "UInt32Value"),
    },
    "envoy.type.v3.Percent": {
        "value": Field(1, "double"),
    },
    "envoy.config.cluster.v3.OutlierDetection": {
        "interval": Field(2, "Duration"),
        "base_ejection_time": Field(3, "Duration"),
        "max_ejection_percent": Field(4, "UInt32Value"),
        "enforcing_consecutive_5xx": Field(5, "UInt32Value"),
        "enforcing_success_rate": Field(6, "UInt32Value"),
        "consecutive_gateway_failure": Field(10, "UInt32Value"),
        "enforcing_consecutive_gateway_failure": Field(11, "UInt32Value"),
        "split_external_local_origin_errors": Field(12, "bool"),
        "consecutive_local_origin_failure": Field(13, "UInt32Value"),
        "enforcing_local_origin_success_rate": Field(15, "UInt32Value"),
        "failure_percentage_threshold": Field(16, "UInt32Value"),
        "enforcing_failure_percentage": Field(17, "UInt32Value"),
        "failure_percentage_minimum_hosts": Field(19, "UInt32Value"),
        "failure_percentage_request_volume": Field(20, "UInt32Value"),
        "max_ejection_time": Field(21, "Duration"),
    },
    "envoy.config.core.v3.BindConfig": {
        "socket_options": Field(3, "SocketOption", "repeated"),
    },
    "envoy.config.core.v3.SocketOption": {
        "level": Field(2, "int64"),
        "name": Field(3, "int64"),
        "int_value": Field(4, "int64", oneof="value"),
        "state": Field(6, "SocketState"),
    },
    "envoy.config.cluster.v3.Cluster.LbSubsetConfig": {
        "fallback_policy": Field(1, "LbSubsetFallbackPolicy"),
        "default_subset": Field(2, "Struct"),
        "subset_selectors": Field(3, "LbSubsetSelector", "repeated"),
        "panic_mode_any": Field(6, "bool"),
    },
    "envoy.config.cluster.v3.Cluster.LbSubsetConfig.LbSubsetSelector": {
        "keys": Field(1, "string", "repeated"),
    },
    "envoy.config.core.v3.TransportSocket": {
        "name": Field(1, "string"),
        "typed_config": Field(3, "Any", oneof="config_type"),
    },
    "envoy.config.cluster.v3.Cluster.CommonLbConfig": {
        "update_merge_window": Field(4, "Duration"),
    },
    "envoy.config.cluster.v3.UpstreamConnectionOptions": {
        "tcp_keepalive": Field(1, "TcpKeepalive"),
    },
    "envoy.config.core.v3.TcpKeepalive": {
        "keepalive_probes": Field(1, "UInt32Value"),
        "keepalive_time": Field(2, "UInt32Value"),
        "keepalive_interval": Field(3, "UInt32Value"),
    },
    "envoy.config.cluster.v3.Cluster.TransportSocketMatch": {
        "name": Field(1, "string"),
        "match": Field(2, "Struct"),
        "transport_socket": Field(3, "TransportSocket"),
    },
    "envoy.extensions.upstreams.http.v3.HttpProtocolOptions": {
        "common_http_protocol_options": Field(1, "core.v3.HttpProtocolOptions"),
        "explicit_http_config": Field(3, "ExplicitHttpConfig", oneof="upstream_protocol_options"),
        "use_downstream_protocol_config": Field(
            4, "UseDownstreamHttpConfig", oneof="upstream_protocol_options"
        ),
    },
    "envoy.config.core.v3.HttpProtocolOptions": {
        "idle_timeout": Field(1, "Duration"),
        "max_headers_count": Field(2, "UInt32Value"),
        "max_response_headers_kb": Field(7, "UInt32Value"),
    },
    "envoy.extensions.upstreams.http.v3.HttpProtocolOptions.ExplicitHttpConfig": {
        "http_protocol_options": Field(1, "Http1ProtocolOptions", oneof="protocol_config"),
    },
    "envoy.config.core.v3.Http1ProtocolOptions": {
        "enable_trailers": Field(5, "bool"),
    },
    "envoy.extensions.upstreams.http.v3.HttpProtocolOptions.UseDownstreamHttpConfig": {
        "http_protocol_options": Field(1, "Http1ProtocolOptions"),
        "http2_protocol_options": Field(2, "Http2ProtocolOptions"),
    },
    "envoy.config.core.v3.Http2ProtocolOptions": {
        "initial_stream_window_size": Field(3, "UInt32Value"),
        "initial_connection_window_size": Field(4, "UInt32Value"),
    },
    # TLS
    "envoy.extensions.transport_sockets.tls.v3.UpstreamTlsContext": {
        "common_tls_context": Field(1, "CommonTlsContext"),
        "sni": Field(2, "string"),
        "max_session_keys": Field(4, "UInt32Value"),
        "auto_host_sni": Field(6, "bool"),
    },
    "envoy.extensions.transport_sockets.tls.v3.CommonTlsContext": {
        "tls_params": Field(1, "TlsParameters"),
        "validation_context": Field(
            3, "CertificateValidationContext", oneof="validation_context_type"
        ),
        "tls_certificate_sds_secret_configs": Field(6, "SdsSecretConfig", "repeated"),
        "combined_validation_context": Field(
            8, "CombinedCertificateValidationContext", oneof="validation_context_type"
        ),
    },
    "envoy.extensions.transport_sockets.tls.v3.TlsParameters": {
        "tls_maximum_protocol_version": Field(2, "TlsProtocol"),
    },
    "envoy.extensions.transport_sockets.tls.v3.CertificateValidationContext": {
        "trusted_ca": Field(1, "DataSource"),
        "match_typed_subject_alt_names": Field(15, "SubjectAltNameMatcher", "repeated"),
    },
    "envoy.extensions.transport_sockets.tls.v3.SubjectAltNameMatcher": {
        "san_type": Field(1, "SanType"),
        "matcher": Field(2, "StringMatcher"),
    },
    "envoy.extensions.transport_sockets.tls.v3.SdsSecretConfig": {
        "name": Field(1, "string"),
        "sds_config": Field(2, "ConfigSource"),
    },
    "envoy.extensions.transport_sockets.tls.v3.CommonTlsContext.CombinedCertificateValidationContext": {  # noqa: E501 - its name
        "default_validation_context": Field(1, "CertificateValidationContext"),
        "validation_context_sds_secret_config": Field(2, "SdsSecretConfig"),
    },
    # Endpoints
    "envoy.config.endpoint.v3.ClusterLoadAssignment": {
        "cluster_name": Field(1, "string"),
        "endpoints": Field(2, "LocalityLbEndpoints", "repeated"),
    },
    "envoy.config.endpoint.v3.LocalityLbEndpoints": {
        "locality": Field(1, "Locality"),
        "lb_endpoints": Field(2, "LbEndpoint", "repeated"),
        "load_balancing_weight": Field(3, "UInt32Value"),
        "priority": Field(5, "uint32"),
    },
    "envoy.config.endpoint.v3.LbEndpoint": {
        "endpoint": Field(1, "Endpoint", oneof="host_identifier"),
        "health_status": Field(2, "HealthStatus"),
        "metadata": Field(3, "Metadata"),
        "load_balancing_weight": Field(4, "UInt32Value"),
    },
    "envoy.config.endpoint.v3.Endpoint": {
        "address": Field(1, "Address"),
        "hostname": Field(3, "string"),
    },
    "envoy.config.core.v3.Metadata": {
        "filter_metadata": Field(1, "Struct", "map"),
    },
}
# Each begins with its default.
ENUMS: Final[dict[str, dict[str, int]]] = {
    "envoy.config.core.v3.TrafficDirection": {"UNSPECIFIED": 0, "INBOUND": 1},
    "envoy.config.core.v3.ApiVersion": {"AUTO": 0, "V3": 2},
    "envoy.config.core.v3.ApiConfigSource.ApiType": {
        "DEPRECATED_AND_UNAVAILABLE_DO_NOT_USE": 0,
        "REST": 1,
        "GRPC": 2,
        "DELTA_GRPC": 3,
    },
    "envoy.config.cluster.v3.Cluster.DiscoveryType": {"STATIC": 0, "EDS": 3},
    "envoy.config.core.v3.SocketOption.SocketState": {"STATE_PREBIND": 0},
    "envoy.config.cluster.v3.Cluster.LbSubsetConfig.LbSubsetFallbackPolicy": {
        "NO_FALLBACK": 0,
        "DEFAULT_SUBSET": 2,
    },
    "envoy.extensions.transport_sockets.tls.v3.TlsParameters.TlsProtocol": {
        "TLS_AUTO": 0,
        "TLSv1_3": 4,
    },
    "envoy.extensions.transport_sockets.tls.v3.SubjectAltNameMatcher.SanType": {
        "SAN_TYPE_UNSPECIFIED": 0,
        "DNS": 2,
        "IP_ADDRESS": 4,
    },
    "envoy.config.core.v3.HealthStatus": {"UNKNOWN": 0, "HEALTHY": 1},
}
