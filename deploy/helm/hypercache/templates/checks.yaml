{{- /* Rejects the combinations of values that cannot work. values.schema.json checks each value alone. */ -}}
{{- $name := include "hypercache.fullname" . -}}
{{- $clustered := eq .Values.mode "cluster" -}}
{{- $replicas := include "hypercache.replicas" . | int -}}
{{- $config := .Values.config | default dict -}}
{{- $errors := dict -}}

{{- $_ := set $errors "replicas: a cluster needs at least 3 nodes to survive a failure; for one node, set mode=standalone" (and $clustered (lt $replicas 3)) -}}
{{- $_ = set $errors "replicas: a standalone node cannot have replicas; set mode=cluster" (and (not $clustered) (gt $replicas 1)) -}}
{{- $_ = set $errors "cluster.replicationFactor must not exceed replicas" (and $clustered (gt (int .Values.cluster.replicationFactor) $replicas)) -}}
{{- $_ = set $errors "cluster.sharded, cluster.existingSecret and tls.cluster need mode=cluster" (and (not $clustered) (or .Values.cluster.sharded .Values.cluster.existingSecret .Values.tls.cluster)) -}}
{{- $_ = set $errors "service.leader needs mode=cluster" (and (not $clustered) .Values.service.leader) -}}

{{- with .Values.auth -}}
{{- $_ = set $errors "set only one of auth.password and auth.existingSecret" (and .password .existingSecret) -}}
{{- $_ = set $errors "auth.password and auth.existingSecret need auth.enabled" (and (not .enabled) (or .password .existingSecret)) -}}
{{- end -}}

{{- $generates := or (and .Values.auth.enabled (not .Values.auth.existingSecret)) (and $clustered (not .Values.cluster.existingSecret)) -}}
{{- $existing := list .Values.auth.existingSecret .Values.cluster.existingSecret .Values.tls.existingSecret .Values.backup.s3.existingSecret -}}
{{- $_ = set $errors (printf "the chart would generate a Secret %s, which is the name of an existing one; rename that, or set both auth.existingSecret and cluster.existingSecret" $name) (and $generates (has $name $existing)) -}}

{{- with .Values.tls -}}
{{- $verifies := or .cluster (ne .clientCertificates "none") -}}
{{- $_ = set $errors "tls.enabled needs tls.existingSecret" (and .enabled (not .existingSecret)) -}}
{{- $_ = set $errors "tls.existingSecret, tls.cluster and tls.clientCertificates need tls.enabled" (and (not .enabled) (or .existingSecret $verifies)) -}}
{{- $_ = set $errors "tls.clientCertificates=required needs tls.require=all" (and (eq .clientCertificates "required") (ne .require "all")) -}}
{{- $_ = set $errors "tls.cluster and tls.clientCertificates need tls.caKey" (and $verifies (not .caKey)) -}}
{{- end -}}

{{- with .Values.persistence -}}
{{- $_ = set $errors "persistence.existingClaim needs mode=standalone and persistence.enabled" (and .existingClaim (or $clustered (not .enabled))) -}}
{{- end -}}

{{- with .Values.backup -}}
{{- $keyFile := dig "s3" "access_key_id_file" "" ($config.backup | default dict) -}}
{{- $destination := .destination | default "" -}}
{{- $toBucket := hasPrefix "s3://" $destination -}}
{{- $_ = set $errors "set both backup.schedule and backup.destination, or neither" (ne (empty .schedule) (empty .destination)) -}}
{{- $_ = set $errors "set backup.existingClaim if, and only if, backup.destination is a directory" (eq (empty .existingClaim) (hasPrefix "/" $destination)) -}}
{{- $_ = set $errors "an s3:// backup.destination needs backup.s3.existingSecret" (and $toBucket (not .s3.existingSecret) (not $keyFile)) -}}
{{- end -}}

{{- $resources := .Values.resources | default dict -}}
{{- $limit := include "hypercache.bytes" (get ($resources.limits | default dict) "memory") | int64 -}}
{{- $request := include "hypercache.bytes" (get ($resources.requests | default dict) "memory") | int64 -}}
{{- $data := include "hypercache.bytes" (get ($config.cache | default dict) "max_memory") | int64 -}}
{{- $_ = set $errors "resources.limits.memory must be at least 64Mi" (and $limit (lt $limit 67108864)) -}}
{{- $_ = set $errors "resources.requests.memory must not exceed resources.limits.memory" (and $limit (gt $request $limit)) -}}
{{- $_ = set $errors "config.cache.max_memory must be below resources.limits.memory" (and $limit (ge $data $limit)) -}}
{{- $_ = set $errors "set resources.limits.memory or config.cache.max_memory, or the data has no limit" (not (or $limit $data)) -}}

{{- $ports := values .Values.service.ports -}}
{{- $numbers := list -}}
{{- range $ports }}{{ $numbers = append $numbers (int .) }}{{ end -}}
{{- $_ = set $errors "service.ports must all differ" (lt (len (uniq $numbers)) (len $ports)) -}}

{{- /* The keys of the configuration file that the chart sets, and the value to use instead. */ -}}
{{- $owned := dict
  "node.id" "fullnameOverride" "node.data_dir" "persistence" "cluster.zone" "zone"
  "network.resp_addr" "service.ports" "network.http_addr" "service.ports" "network.resp_port" "service.ports"
  "network.http_port" "service.ports" "network.gossip_port" "service.ports" "network.sentinel_addr" "sentinel.enabled"
  "cluster.cluster_addr" "service.ports" "cluster.gossip_addr" "service.ports" "cluster.rpc_addr" "service.ports"
  "cluster.enabled" "mode" "cluster.seeds" "replicas" "cluster.expect" "replicas" "cluster.announce" "clusterDomain"
  "cluster.sharded" "cluster.sharded" "cluster.replication_factor" "cluster.replicationFactor"
  "cluster.secret" "cluster.existingSecret" "cluster.secret_file" "cluster.existingSecret"
  "cluster.previous_secret" "cluster.existingSecret" "cluster.previous_secret_file" "cluster.existingSecret"
  "security.requirepass" "auth" "security.requirepass_file" "auth" "security.protected_mode" "auth.enabled"
  "backup.schedule" "backup.schedule" "backup.destination" "backup.destination" "backup.keep" "backup.keep" -}}
{{- range $key, $value := $owned -}}
{{- $path := splitList "." $key -}}
{{- $_ = set $errors (printf "config.%s is set by the chart; see %s" $key $value) (hasKey (get $config (first $path) | default dict) (last $path)) -}}
{{- end -}}
{{- $tls := get ($config.security | default dict) "tls" | default dict -}}
{{- $_ = set $errors "config.security.tls is set by the chart, except for handshake_timeout; see tls" (omit $tls "handshake_timeout") -}}

{{- /* Without a connection to Kubernetes, even a list is empty, and each rendering would replace the generated secrets. */ -}}
{{- $missing := list -}}
{{- if and .Values.auth.enabled (not .Values.auth.existingSecret) (not .Values.auth.password) -}}
{{- $missing = append $missing "auth.existingSecret (or auth.password)" -}}
{{- end -}}
{{- if and (eq .Values.mode "cluster") (not .Values.cluster.existingSecret) -}}
{{- $missing = append $missing "cluster.existingSecret" -}}
{{- end -}}
{{- if and $missing (not .Values.plainManifests) (not (lookup "v1" "Secret" .Release.Namespace "")) -}}
{{- $_ = set $errors (printf "without a connection to Kubernetes, as in `helm template` and Argo CD, each rendering would generate new secrets; set %s" (join " and " $missing)) true -}}
{{- end -}}

{{- /* These look at what is installed, and so do not apply to `helm template`. */ -}}
{{- $installed := dig "metadata" "labels" "app.kubernetes.io/component" .Values.mode (lookup "apps/v1" "StatefulSet" .Release.Namespace $name) -}}
{{- $_ = set $errors (printf "mode is %s in this release and cannot change; install another release, and restore a backup into it" $installed) (ne $installed .Values.mode) -}}
{{- $selector := dig "spec" "selector" dict (lookup "v1" "Service" .Release.Namespace "hypercache") -}}
{{- $_ = set $errors "the Service hypercache of deploy/kubernetes would select this release's pods; set nameOverride, or use another namespace" (deepEqual $selector (dict "app.kubernetes.io/name" (include "hypercache.name" .))) -}}

{{- $found := list -}}
{{- range $message, $applies := $errors -}}
{{- if $applies }}{{ $found = append $found $message }}{{ end -}}
{{- end -}}
{{- if $found }}{{ fail (printf "invalid values:\n- %s" (join "\n- " $found)) }}{{ end -}}
