apiVersion: v1
kind: ConfigMap
metadata:
  {{- include "hypercache.metadata" (dict "root" .) | nindent 2 }}
data:
  config.yaml: |
    {{- include "hypercache.config" . | nindent 4 }}
