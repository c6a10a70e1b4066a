{{- $name := include "hypercache.fullname" . -}}
{{- $clustered := eq .Values.mode "cluster" -}}
{{- $plain := .Values.plainManifests -}}
{{- $https := include "hypercache.https" . -}}
{{- $readsZone := eq .Values.zone.source "node" -}}
{{- $usesApi := or $readsZone .Values.service.leader -}}
{{- $selector := include "hypercache.selector" . | fromYaml -}}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  {{- include "hypercache.metadata" (dict "root" .) | nindent 2 }}
  {{- if not (or $plain .omitsChecksum) }}
  annotations:
    checksum/pods: {{ include "hypercache.podChecksum" . | quote }}
  {{- end }}
spec:
  serviceName: {{ $name }}-nodes
  replicas: {{ include "hypercache.replicas" . }}
  # Pods start in parallel because no node is ready until the cluster has formed, or without a quorum.
  podManagementPolicy: Parallel
  selector:
    matchLabels:
      {{- toYaml $selector | nindent 6 }}
  template:
    metadata:
      labels:
        {{- include "hypercache.strings" (merge (dict) $selector (.Values.podLabels | default dict)) | nindent 8 }}
      {{- if not $plain }}
      {{- $checksum := print (include "hypercache.config" .) (.Values.auth.password | default "") | sha256sum }}
      annotations:
        {{- include "hypercache.strings" (merge (dict "checksum/config" $checksum) (.Values.podAnnotations | default dict)) | nindent 8 }}
      {{- end }}
    spec:
      {{- if $usesApi }}
      serviceAccountName: {{ $name }}
      {{- end }}
      automountServiceAccountToken: false
      # The node does not use the variables that Kubernetes derives from services, such as
      # HYPERCACHE_PORT.
      enableServiceLinks: false
      # Longer than network.shutdown_timeout, so that a node can transfer leadership and finish
      # in-flight requests.
      terminationGracePeriodSeconds: {{ int .Values.terminationGracePeriodSeconds }}
      securityContext:
        {{- toYaml .Values.podSecurityContext | nindent 8 }}
      {{- range $key := list "imagePullSecrets" "nodeSelector" "tolerations" "priorityClassName" }}
      {{- with get $.Values $key }}
      {{- toYaml (dict $key .) | nindent 6 }}
      {{- end }}
      {{- end }}
      {{- if and $clustered (ne .Values.spread.zones "none") }}
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: topology.kubernetes.io/zone
          whenUnsatisfiable: {{ ternary "DoNotSchedule" "ScheduleAnyway" (eq .Values.spread.zones "required") }}
          labelSelector:
            matchLabels:
              {{- toYaml $selector | nindent 14 }}
      {{- end }}
      {{- /* Not a second spread constraint: the scheduler would ignore it on nodes that have no zone. */}}
      {{- $affinity := deepCopy (.Values.affinity | default dict) }}
      {{- if and $clustered (ne .Values.spread.nodes "none") }}
      {{- $term := dict "topologyKey" "kubernetes.io/hostname" "labelSelector" (dict "matchLabels" $selector) }}
      {{- $term = ternary $term (dict "weight" 100 "podAffinityTerm" $term) (eq .Values.spread.nodes "required") }}
      {{- $key := print .Values.spread.nodes "DuringSchedulingIgnoredDuringExecution" }}
      {{- $rules := $affinity.podAntiAffinity | default dict }}
      {{- $_ := set $affinity "podAntiAffinity" (set $rules $key (append (get $rules $key | default list) $term)) }}
      {{- end }}
      {{- with $affinity }}
      affinity:
        {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- if $readsZone }}
      initContainers:
        - name: zone
          image: {{ quote .Values.zone.lookupImage }}
          command:
            - sh
            - -euc
            - |
              token=$(cat /run/api/token)
              node=$(echo "Authorization: Bearer $token" | curl --fail --silent --show-error --max-time 10 --retry 5 \
                --cacert /run/api/ca.crt --header @- "https://kubernetes.default.svc/api/v1/nodes/$NODE_NAME?pretty=true")
              printf '%s\n' "$node" | sed -n 's|^ *"topology\.kubernetes\.io/zone": "\([^"]*\)".*|\1|p' | sed -n 1p >/run/zone/name
              [ -s /run/zone/name ] || echo "$NODE_NAME has no label topology.kubernetes.io/zone"
          env:
            - name: NODE_NAME
              valueFrom: { fieldRef: { fieldPath: spec.nodeName } }
          resources:
            {{- toYaml .Values.resources | nindent 12 }}
          securityContext:
            {{- toYaml .Values.securityContext | nindent 12 }}
          volumeMounts:
            - { name: api, mountPath: /run/api, readOnly: true }
            - { name: zone, mountPath: /run/zone }
      {{- end }}
      containers:
        - name: hypercache
          {{- if $plain }}
          image: hypercache
          {{- else }}
          image: {{ include "hypercache.image" . | quote }}
          imagePullPolicy: {{ .Values.image.pullPolicy | default (ternary "Never" "IfNotPresent" (eq .Values.image.repository "hypercache")) }}
          {{- end }}
          {{- if $readsZone }}
          command: [sh, -euc, 'read -r HYPERCACHE_CLUSTER_ZONE </run/zone/name || true; export HYPERCACHE_CLUSTER_ZONE; exec hypercache']
          {{- end }}
          env:
            {{- include "hypercache.env" . | nindent 12 }}
          ports:
            - { name: resp, containerPort: 8080 }
            - { name: http, containerPort: 9080 }
            {{- if $clustered }}
            - { name: cluster, containerPort: 8180 }
            - { name: gossip, containerPort: 7946, protocol: UDP }
            - { name: rpc, containerPort: 7966 }
            {{- end }}
            {{- if .Values.sentinel.enabled }}
            - { name: sentinel, containerPort: 26379 }
            {{- end }}
          {{- /* The kubelet has no client certificate. */}}
          {{- $needsCertificate := and $https (eq .Values.tls.clientCertificates "required") }}
          # A node that loads its data, or waits for a quorum or for the operator, is live but not ready.
          livenessProbe:
            {{- if $needsCertificate }}
            tcpSocket: { port: http }
            {{- else }}
            httpGet: { path: /health/live, port: http{{ if $https }}, scheme: HTTPS{{ end }} }
            {{- end }}
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
          readinessProbe:
            {{- if $needsCertificate }}
            exec: { command: [hypercache, healthcheck] }
            {{- else }}
            httpGet: { path: /health/ready, port: http{{ if $https }}, scheme: HTTPS{{ end }} }
            {{- end }}
            periodSeconds: 2
            timeoutSeconds: {{ if $needsCertificate }}5{{ else }}2{{ end }}
          resources:
            {{- toYaml .Values.resources | nindent 12 }}
          securityContext:
            {{- toYaml .Values.securityContext | nindent 12 }}
          volumeMounts:
            - { name: data, mountPath: /var/lib/hypercache }
            - { name: config, mountPath: /etc/hypercache, readOnly: true }
            {{- if or $clustered .Values.auth.enabled }}
            - { name: secrets, mountPath: /run/secrets/hypercache, readOnly: true }
            {{- end }}
            {{- if .Values.tls.enabled }}
            - { name: tls, mountPath: /run/secrets/hypercache-tls, readOnly: true }
            {{- end }}
            {{- if $readsZone }}
            - { name: zone, mountPath: /run/zone, readOnly: true }
            {{- end }}
            {{- if .Values.backup.existingClaim }}
            - { name: backups, mountPath: {{ quote .Values.backup.destination }} }
            {{- end }}
            {{- with .Values.extraVolumeMounts }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
        {{- if .Values.service.leader }}
        - {{ include "hypercache.leaderSidecar" . | indent 10 | trim }}
        {{- end }}
      volumes:
        - name: config
          configMap: { name: {{ $name }} }
        {{- if $plain }}
        - name: secrets
          secret: { secretName: {{ $name }}, defaultMode: 0440 }
        {{- else if or $clustered .Values.auth.enabled }}
        - name: secrets
          projected:
            defaultMode: 288 # 0440
            sources:
              {{- if .Values.auth.enabled }}
              {{- $password := include "hypercache.password" . | fromYaml }}
              - secret:
                  name: {{ quote $password.name }}
                  items: [{ key: {{ quote $password.key }}, path: password }]
              {{- end }}
              {{- if $clustered }}
              {{- with .Values.cluster }}
              - secret:
                  name: {{ .existingSecret | default $name | quote }}
                  items: [{ key: {{ include "hypercache.clusterSecretKey" $ | quote }}, path: cluster-secret }]
              {{- end }}
              {{- end }}
        {{- end }}
        {{- if .Values.tls.enabled }}
        - name: tls
          secret:
            secretName: {{ quote .Values.tls.existingSecret }}
            defaultMode: 288 # 0440
            items:
              {{- range list "tls.crt" "tls.key" .Values.tls.caKey | compact | uniq }}
              - { key: {{ quote . }}, path: {{ quote . }} }
              {{- end }}
        {{- end }}
        {{- if $readsZone }}
        - name: zone
          emptyDir: {}
        {{- end }}
        {{- if $usesApi }}
        - name: api
          projected:
            sources:
              - serviceAccountToken: { path: token, expirationSeconds: 600 }
              - configMap: { name: kube-root-ca.crt }
        {{- end }}
        {{- with .Values.backup.existingClaim }}
        - name: backups
          persistentVolumeClaim: { claimName: {{ quote . }} }
        {{- end }}
        {{- with .Values.extraVolumes }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
  {{- with .Values.persistence }}
  {{- if not .enabled }}
        - name: data
          emptyDir: {}
  {{- else if .existingClaim }}
        - name: data
          persistentVolumeClaim: { claimName: {{ quote .existingClaim }} }
  {{- else }}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        {{- with .storageClass }}
        storageClassName: {{ quote . }}
        {{- end }}
        resources:
          requests: { storage: {{ .size }} }
  {{- end }}
  {{- end }}
