{{/* The sidecar that labels its pod for the leader Service. It retries after errors, because an exit would make the pod unready. */}}
{{- define "hypercache.leaderSidecar" -}}
{{- $https := include "hypercache.https" . -}}
{{- $needsCertificate := and $https (eq .Values.tls.clientCertificates "required") -}}
name: leader
image: {{ quote .Values.zone.lookupImage }}
command:
  - sh
  - -uc
  - |
    trap 'exit 0' TERM
    leads() {
      {{- /* The certificate does not name the loopback address. */}}
      curl --fail --silent --max-time 2 --output /dev/null {{ if $needsCertificate }}--cert /run/tls/tls.crt --key /run/tls/tls.key {{ end -}}
        {{ if $https }}--insecure https{{ else }}http{{ end }}://127.0.0.1:9080/health/leader
    }
    label() {
      echo "Authorization: Bearer $(cat /run/api/token)" | curl --fail --silent --show-error --max-time 5 --output /dev/null \
        --cacert /run/api/ca.crt --header @- --header 'Content-Type: application/merge-patch+json' --request PATCH \
        --data "{\"metadata\":{\"labels\":{\"hypercache/leader\":\"$1\"}}}" \
        "https://kubernetes.default.svc/api/v1/namespaces/$POD_NAMESPACE/pods/$POD_NAME"
    }
    # A former leader forwards commands. It stays for two more checks, so that its successor is labelled first.
    labelled=unknown misses=2
    while true; do
      if leads; then misses=0; else misses=$((misses + 1)); fi
      if [ "$misses" -le 2 ]; then wanted=true; else wanted=false; fi
      if [ "$wanted" != "$labelled" ]; then
        labelled=unknown
        label "$wanted" && labelled=$wanted && echo "set hypercache/leader=$wanted"
      fi
      sleep 1
    done
env:
  - name: POD_NAME
    valueFrom: { fieldRef: { fieldPath: metadata.name } }
  - name: POD_NAMESPACE
    valueFrom: { fieldRef: { fieldPath: metadata.namespace } }
# Equal requests and limits preserve a pod's Guaranteed QoS class.
resources:
  requests: { cpu: 50m, memory: 32Mi }
  limits: { cpu: 50m, memory: 32Mi }
securityContext:
  {{- toYaml .Values.securityContext | nindent 2 }}
volumeMounts:
  - { name: api, mountPath: /run/api, readOnly: true }
  {{- if $needsCertificate }}
  - { name: tls, mountPath: /run/tls, readOnly: true }
  {{- end }}
{{- end }}
