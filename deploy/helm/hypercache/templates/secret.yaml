{{- $installed := (lookup "v1" "Secret" .Release.Namespace (include "hypercache.fullname" .)).data | default dict -}}
{{- $data := dict -}}
{{- if and .Values.auth.enabled (not .Values.auth.existingSecret) -}}
{{- $_ := set $data "password" (.Values.auth.password | default "" | b64enc | default $installed.password | default (randAlphaNum 32 | b64enc)) -}}
{{- end -}}
{{- if and (eq .Values.mode "cluster") (not .Values.cluster.existingSecret) -}}
{{- $_ := set $data "cluster-secret" (get $installed "cluster-secret" | default (randAlphaNum 48 | b64enc)) -}}
{{- end -}}
{{- if $data -}}
apiVersion: v1
kind: Secret
metadata:
  {{- include "hypercache.metadata" (dict "root" .) | nindent 2 }}
  annotations:
    # Like the volumes, it outlives the release, so that a reinstalled release has the same password.
    helm.sh/resource-policy: keep
data:
  {{- toYaml $data | nindent 2 }}
{{- end }}
