{{- if and .Values.podDisruptionBudget.enabled (eq .Values.mode "cluster") -}}
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  {{- include "hypercache.metadata" (dict "root" .) | nindent 2 }}
spec:
  maxUnavailable: 1
  selector:
    matchLabels:
      {{- include "hypercache.selector" . | nindent 6 }}
{{- end }}
