{{- if .Values.metrics.serviceMonitor.enabled -}}
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  {{- include "hypercache.metadata" (dict "root" . "labels" .Values.metrics.serviceMonitor.labels) | nindent 2 }}
spec:
  selector:
    matchLabels:
      {{- include "hypercache.selector" . | nindent 6 }}
  endpoints:
    - port: http
      interval: {{ .Values.metrics.serviceMonitor.interval }}
      {{- if .Values.auth.enabled }}
      authorization:
        type: Bearer
        credentials:
          {{- include "hypercache.password" . | nindent 10 }}
      {{- end }}
      {{- if include "hypercache.https" . }}
      {{- $secret := quote .Values.tls.existingSecret }}
      scheme: https
      tlsConfig:
        serverName: {{ include "hypercache.host" . }}
        {{- with .Values.tls.caKey }}
        ca: { secret: { name: {{ $secret }}, key: {{ quote . }} } }
        {{- end }}
        {{- if eq .Values.tls.clientCertificates "required" }}
        cert: { secret: { name: {{ $secret }}, key: tls.crt } }
        keySecret: { name: {{ $secret }}, key: tls.key }
        {{- end }}
      {{- end }}
      # The dashboards and alerts depend on these labels. Each installation needs its own `cluster`.
      relabelings:
        - { action: replace, targetLabel: job, replacement: hypercache }
        - { action: replace, targetLabel: cluster, replacement: {{ include "hypercache.clusterLabel" . | quote }} }
        - { action: replace, targetLabel: node, sourceLabels: [__meta_kubernetes_pod_name] }
{{- end }}
