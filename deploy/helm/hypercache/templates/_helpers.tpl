{{- define "hypercache.name" -}}
{{- .Values.nameOverride | default "hypercache" -}}
{{- end }}

{{/*
The name of most objects. It must be valid for a Service, and leave room for the 11 characters that a StatefulSet
appends in a label of its pods. A name that has to be changed gets a hash, so that it stays unique.
*/}}
{{- define "hypercache.fullname" -}}
{{- $name := include "hypercache.name" . -}}
{{- $full := ternary .Release.Name (printf "%s-%s" .Release.Name $name) (contains $name .Release.Name) -}}
{{- $full = .Values.fullnameOverride | default $full -}}
{{- if regexMatch "^[a-z][-a-z0-9]{0,51}$" $full -}}
{{- $full -}}
{{- else -}}
{{- $valid := regexReplaceAll "^[0-9]" (replace "." "-" $full) "r${0}" -}}
{{- printf "%s-%s" (trunc 43 $valid | trimAll "-") (sha256sum $full | trunc 8) -}}
{{- end -}}
{{- end }}

{{/* Selectors are immutable, and that of deploy/kubernetes has no instance. */}}
{{- define "hypercache.selector" -}}
app.kubernetes.io/name: {{ include "hypercache.name" . | quote }}
{{- if not .Values.plainManifests }}
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end }}
{{- end }}

{{- define "hypercache.labels" -}}
{{ include "hypercache.selector" . }}
{{- if not .Values.plainManifests }}
app.kubernetes.io/component: {{ .Values.mode }}
app.kubernetes.io/version: {{ .Chart.AppVersion | quote }}
app.kubernetes.io/managed-by: {{ .Release.Service }}
helm.sh/chart: {{ printf "hypercache-%s" .Chart.Version | replace "+" "_" | trunc 63 | quote }}
{{- end }}
{{- end }}

{{/* The name, namespace and labels of an object. Takes `root`, and optionally `suffix`, `namespace` and `labels`. */}}
{{- define "hypercache.metadata" -}}
name: {{ include "hypercache.fullname" .root }}{{ .suffix | default "" }}
{{- if not .root.Values.plainManifests }}
namespace: {{ .namespace | default .root.Release.Namespace | quote }}
{{- end }}
labels:
  {{- include "hypercache.strings" (merge (include "hypercache.labels" .root | fromYaml) (.labels | default dict)) | nindent 2 }}
{{- end }}

{{/* A map whose values must be strings, although `--set` makes numbers and booleans of some. */}}
{{- define "hypercache.strings" -}}
{{- $strings := dict -}}
{{- range $key, $value := . -}}
{{- if not (kindIs "invalid" $value) -}}
{{- $_ := set $strings $key (ternary (toString $value) (toJson $value) (kindIs "string" $value)) -}}
{{- end -}}
{{- end -}}
{{- toYaml $strings -}}
{{- end }}

{{- define "hypercache.replicas" -}}
{{- .Values.replicas | default (ternary 3 1 (eq .Values.mode "cluster")) | int -}}
{{- end }}

{{/* What follows a Service's name and namespace in its DNS name. */}}
{{- define "hypercache.domain" -}}
svc{{ with .Values.clusterDomain }}.{{ trimSuffix "." . }}{{ end }}
{{- end }}

{{- define "hypercache.host" -}}
{{ include "hypercache.fullname" . }}.{{ .Release.Namespace }}.{{ include "hypercache.domain" . }}
{{- end }}

{{- define "hypercache.image" -}}
{{- with .Values.image -}}
{{- if .digest -}}
{{ .repository }}@{{ .digest }}
{{- else -}}
{{- /* `--set` makes a number of a tag such as 20261230, and a stored value becomes a float. */ -}}
{{- $tag := ternary (.tag | int64 | toString) (.tag | default "") (has (kindOf .tag) (list "int64" "float64")) -}}
{{ .repository }}:{{ $tag | default (ternary "local" $.Chart.AppVersion (eq .repository "hypercache")) }}
{{- end -}}
{{- end -}}
{{- end }}

{{/* The Secret and the key of the password. */}}
{{- define "hypercache.password" -}}
name: {{ .Values.auth.existingSecret | default (include "hypercache.fullname" .) | quote }}
key: {{ ternary "password" .Values.auth.existingSecretKey (empty .Values.auth.existingSecret) | quote }}
{{- end }}

{{- define "hypercache.clusterSecretKey" -}}
{{- ternary "cluster-secret" .Values.cluster.existingSecretKey (empty .Values.cluster.existingSecret) -}}
{{- end }}

{{/* Changes when an upgrade restarts the pods. The installed pod template has defaults, and cannot be compared. */}}
{{- define "hypercache.podChecksum" -}}
{{- $root := dict "Values" .Values "Release" .Release "Chart" .Chart "omitsChecksum" true -}}
{{- (include (print .Template.BasePath "/nodes.yaml") $root | fromYaml).spec.template | toJson | sha256sum -}}
{{- end }}

{{- define "hypercache.clusterLabel" -}}
{{- .Values.metrics.clusterLabel | default (printf "%s/%s" .Release.Namespace (include "hypercache.fullname" .)) -}}
{{- end }}

{{/* Not empty if the HTTP port rejects plaintext. */}}
{{- define "hypercache.https" -}}
{{- if and .Values.tls.enabled (has .Values.tls.require (list "all" "http")) }}true{{ end -}}
{{- end }}

{{/* The bytes in a Kubernetes quantity or a HyperCache size; 0 for anything else, such as `auto`. */}}
{{- define "hypercache.bytes" -}}
{{- $text := ternary (toString .) (toJson .) (kindIs "string" .) | lower | nospace -}}
{{- $unit := regexFind "[a-z]*$" $text -}}
{{- $bytes := trimSuffix $unit $text | float64 -}}
{{- range until (get (dict "k" 1 "m" 2 "g" 3 "t" 4 "p" 5) (trunc 1 $unit) | int) -}}
{{- $bytes = mulf $bytes (ternary 1000 1024 (eq (len $unit) 1)) -}}
{{- end -}}
{{- int64 $bytes -}}
{{- end }}
