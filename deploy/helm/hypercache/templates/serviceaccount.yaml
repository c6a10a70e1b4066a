{{- if or (eq .Values.zone.source "node") .Values.service.leader -}}
# For the init container and the sidecar. The server gets no token.
apiVersion: v1
kind: ServiceAccount
metadata:
  {{- include "hypercache.metadata" (dict "root" .) | nindent 2 }}
automountServiceAccountToken: false
{{- end }}
