{{- /* One ConfigMap each, without indentation: `kubectl apply` copies an object into an annotation of at most 256 KiB. */ -}}
{{- with .Values.metrics.dashboards -}}
{{- if .enabled -}}
{{- $options := . -}}
{{- range $path, $_ := $.Files.Glob "dashboards/*.json" }}
---
apiVersion: v1
kind: ConfigMap
metadata:
  {{- $suffix := print "-dashboard-" (base $path | trimSuffix ".json") }}
  {{- include "hypercache.metadata" (dict "root" $ "suffix" $suffix "namespace" $options.namespace "labels" $options.labels) | nindent 2 }}
  {{- with $options.annotations }}
  annotations:
    {{- include "hypercache.strings" . | nindent 4 }}
  {{- end }}
data:
  hypercache-{{ base $path }}: |
    {{ $.Files.Get $path | fromJson | toRawJson }}
{{- else }}
{{- fail "the chart has no dashboards: its `dashboards` must be a link to grafana/dashboards, or a copy of that directory" }}
{{- end }}
{{- end }}
{{- end }}
