{{- $clustered := eq .Values.mode "cluster" -}}
# For clients. Any node serves any key.
apiVersion: v1
kind: Service
metadata:
  {{- include "hypercache.metadata" (dict "root" .) | nindent 2 }}
  {{- with .Values.service.annotations }}
  annotations:
    {{- include "hypercache.strings" . | nindent 4 }}
  {{- end }}
spec:
  {{- if not .Values.plainManifests }}
  type: {{ .Values.service.type }}
  {{- end }}
  selector:
    {{- include "hypercache.selector" . | nindent 4 }}
  ports:
    - { name: resp, port: {{ .Values.service.ports.resp }}, targetPort: resp }
    - { name: http, port: {{ .Values.service.ports.http }}, targetPort: http }
    {{- if $clustered }}
    - { name: cluster, port: {{ .Values.service.ports.cluster }}, targetPort: cluster }
    {{- end }}
    {{- if .Values.sentinel.enabled }}
    - { name: sentinel, port: {{ .Values.service.ports.sentinel }}, targetPort: sentinel }
    {{- end }}
---
# Gives each node a DNS name. Nodes must discover each other before they are ready, and the operator
# must reach them when none is.
apiVersion: v1
kind: Service
metadata:
  {{- include "hypercache.metadata" (dict "root" . "suffix" "-nodes") | nindent 2 }}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector:
    {{- include "hypercache.selector" . | nindent 4 }}
  ports:
    - { name: resp, port: 8080, targetPort: resp }
    {{- if $clustered }}
    - { name: cluster, port: 8180, targetPort: cluster }
    - { name: gossip, port: 7946, targetPort: gossip, protocol: UDP }
    - { name: rpc, port: 7966, targetPort: rpc }
    {{- end }}
    {{- if .Values.sentinel.enabled }}
    - { name: sentinel, port: 26379, targetPort: sentinel }
    {{- end }}
