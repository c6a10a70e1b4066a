{{/* The configuration file of all nodes. */}}
{{- define "hypercache.config" -}}
{{- toYaml (mergeOverwrite (include "hypercache.ownConfig" . | fromYaml) (deepCopy (.Values.config | default dict))) -}}
{{- end }}

{{- define "hypercache.ownConfig" -}}
{{- $name := include "hypercache.fullname" . -}}
network:
  resp_addr: 0.0.0.0:8080
  http_addr: 0.0.0.0:9080
persistence:
  mode: {{ ternary "aof+snapshot" "disabled" .Values.persistence.enabled }}
telemetry:
  log:
    files: false
{{- if eq .Values.mode "cluster" }}
{{- /* A majority, so that two clusters cannot form. Scaling from 3 to 5 nodes does not change it, and restarts no pod. */}}
{{- $expect := max 3 .Values.cluster.replicationFactor (div (include "hypercache.replicas" .) 2 | add1) }}
cluster:
  enabled: true
  name: {{ $name | quote }}
  seeds:
    {{- range until (int $expect) }}
    - {{ $name }}-{{ . }}.{{ $name }}-nodes:7946
    {{- end }}
  expect: {{ $expect }}
  sharded: {{ .Values.cluster.sharded }}
  replication_factor: {{ .Values.cluster.replicationFactor }}
  cluster_addr: 0.0.0.0:8180
  gossip_addr: 0.0.0.0:7946
  rpc_addr: 0.0.0.0:7966
  secret_file: /run/secrets/hypercache/cluster-secret
{{- end }}
{{- if and .Values.backup.schedule (not .Values.persistence.enabled) }}
{{- /* The default name has an ID from the data directory, so retention would start again with each pod. */}}
backup:
  name: {{ $name }}-{{ sha256sum .Release.Namespace | trunc 8 }}
{{- end }}
security:
  {{- if .Values.auth.enabled }}
  requirepass_file: /run/secrets/hypercache/password
  {{- else }}
  protected_mode: false
  {{- end }}
  {{- with .Values.tls }}
  {{- if .enabled }}
  tls:
    cert_file: /run/secrets/hypercache-tls/tls.crt
    key_file: /run/secrets/hypercache-tls/tls.key
    {{- if .caKey }}
    ca_cert_file: /run/secrets/hypercache-tls/{{ .caKey }}
    {{- end }}
    require: {{ .require }}
    auth_clients: {{ get (dict "none" "no" "optional" "optional" "required" "yes") .clientCertificates | quote }}
    cluster: {{ .cluster }}
  {{- end }}
  {{- end }}
{{- end }}

{{/* The settings that differ between nodes, or that only some releases have. */}}
{{- define "hypercache.env" -}}
{{- $name := include "hypercache.fullname" . -}}
- name: HYPERCACHE_NODE_ID
  valueFrom: { fieldRef: { fieldPath: metadata.name } }
- name: POD_NAMESPACE
  valueFrom: { fieldRef: { fieldPath: metadata.namespace } }
- { name: HYPERCACHE_CONFIG, value: /etc/hypercache/config.yaml }
- { name: HYPERCACHE_DATA_DIR, value: /var/lib/hypercache/data }
- { name: HYPERCACHE_ANNOUNCE_HOST, value: $(HYPERCACHE_NODE_ID).{{ $name }}-nodes }
# Sentinel and cluster clients connect to this name, also from other namespaces.
- name: HYPERCACHE_ANNOUNCE_CLIENT_HOST
  value: $(HYPERCACHE_NODE_ID).{{ $name }}-nodes.$(POD_NAMESPACE).{{ include "hypercache.domain" . }}
{{- if eq .Values.zone.source "pod" }}
# Kubernetes 1.35 and later copy this label from the pod's node. Without it, the node has no zone.
- name: HYPERCACHE_CLUSTER_ZONE
  valueFrom: { fieldRef: { fieldPath: "metadata.labels['topology.kubernetes.io/zone']" } }
{{- end }}
{{- if eq .Values.mode "cluster" }}
# The key exists only while the cluster secret is rotated.
- name: HYPERCACHE_CLUSTER_PREVIOUS_SECRET
  valueFrom: { secretKeyRef: { name: {{ .Values.cluster.existingSecret | default $name | quote }}, key: previous-cluster-secret, optional: true } }
{{- end }}
{{- if .Values.sentinel.enabled }}
- { name: HYPERCACHE_SENTINEL_ADDR, value: "0.0.0.0:26379" }
{{- end }}
{{- with .Values.backup }}
{{- if .schedule }}
- { name: HYPERCACHE_BACKUP_SCHEDULE, value: {{ quote .schedule }} }
- { name: HYPERCACHE_BACKUP_DESTINATION, value: {{ quote .destination }} }
- { name: HYPERCACHE_BACKUP_KEEP, value: {{ int .keep | quote }} }
{{- end }}
{{- with .s3.endpoint }}
- { name: AWS_ENDPOINT_URL, value: {{ quote . }} }
{{- end }}
{{- with .s3.region }}
- { name: AWS_REGION, value: {{ quote . }} }
{{- end }}
{{- if .s3.existingSecret }}
- name: AWS_ACCESS_KEY_ID
  valueFrom: { secretKeyRef: { name: {{ quote .s3.existingSecret }}, key: {{ quote .s3.accessKeyIdKey }} } }
- name: AWS_SECRET_ACCESS_KEY
  valueFrom: { secretKeyRef: { name: {{ quote .s3.existingSecret }}, key: {{ quote .s3.secretAccessKeyKey }} } }
{{- end }}
{{- end }}
{{- with .Values.extraEnv }}
{{ toYaml . }}
{{- end }}
{{- end }}
