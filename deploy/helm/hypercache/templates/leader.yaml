{{- if .Values.service.leader -}}
{{- $name := include "hypercache.fullname" . -}}
# For clients that write a lot: only the leader of the default store.
apiVersion: v1
kind: Service
metadata:
  {{- include "hypercache.metadata" (dict "root" . "suffix" "-leader") | nindent 2 }}
spec:
  selector:
    {{- include "hypercache.selector" . | nindent 4 }}
    hypercache/leader: "true"
  # Without the HTTP port, or the ServiceMonitor would scrape the leader twice.
  ports:
    - { name: resp, port: {{ .Values.service.ports.resp }}, targetPort: resp }
---
# Lets each pod's sidecar set that label.
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  {{- include "hypercache.metadata" (dict "root" . "suffix" "-leader") | nindent 2 }}
rules:
  - apiGroups: [""]
    resources: [pods]
    verbs: [patch]
    resourceNames:
      {{- range until (include "hypercache.replicas" . | int) }}
      - {{ $name }}-{{ . }}
      {{- end }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  {{- include "hypercache.metadata" (dict "root" . "suffix" "-leader") | nindent 2 }}
roleRef: { apiGroup: rbac.authorization.k8s.io, kind: Role, name: {{ $name }}-leader }
subjects:
  - { kind: ServiceAccount, name: {{ $name }}, namespace: {{ quote .Release.Namespace }} }
{{- end }}
