{{- /*
Refuses an upgrade that would lose the quorum or the volumes. Helm renders every template before it changes anything.
These checks read what is installed, and so do not apply to `helm template`.
*/ -}}
{{- $name := include "hypercache.fullname" . -}}
{{- $namespace := .Release.Namespace -}}
{{- $installed := lookup "apps/v1" "StatefulSet" $namespace $name -}}
{{- /* Kubernetes would reject the StatefulSet after Helm has changed the other objects, so these have no override. */ -}}
{{- $impossible := list -}}
{{- $unsafe := list -}}

{{- if .Release.IsUpgrade -}}
{{- range (lookup "apps/v1" "StatefulSet" $namespace "").items -}}
{{- $labels := .metadata.labels | default dict -}}
{{- $isOurs := and (eq (get $labels "app.kubernetes.io/instance") $.Release.Name) (regexMatch "^hypercache-[0-9]" (get $labels "helm.sh/chart")) -}}
{{- if and $isOurs (not $installed) -}}
{{- $unsafe = append $unsafe (printf "the StatefulSet %s would be replaced by %s, which has new, empty volumes; keep nameOverride and fullnameOverride" .metadata.name $name) -}}
{{- end -}}
{{- end -}}
{{- end -}}

{{- if and $installed (eq .Values.mode (dig "metadata" "labels" "app.kubernetes.io/component" .Values.mode $installed)) -}}
{{- $volumes := dict -}}
{{- range $installed.spec.template.spec.volumes }}{{ $_ := set $volumes .name . }}{{ end -}}

{{- $claim := first ($installed.spec.volumeClaimTemplates | default list) | default dict -}}
{{- $existingClaim := dig "data" "persistentVolumeClaim" "claimName" "" $volumes -}}
{{- with .Values.persistence -}}
{{- $recreate := printf "Kubernetes cannot change that in a StatefulSet. To change it anyway, first run `kubectl delete statefulset %s --cascade=orphan`; see docs/kubernetes.md#upgrade-checks" $name -}}
{{- if ne (empty $claim) (or (not .enabled) (not (empty .existingClaim))) -}}
{{- $impossible = append $impossible (printf "persistence.enabled or persistence.existingClaim would %s the volume claim template. %s" (ternary "add" "remove" (empty $claim)) $recreate) -}}
{{- else if $claim -}}
{{- $size := $claim.spec.resources.requests.storage -}}
{{- $class := $claim.spec.storageClassName | default "" -}}
{{- if or (ne (include "hypercache.bytes" $size) (include "hypercache.bytes" .size)) (ne $class (.storageClass | default "")) -}}
{{- $impossible = append $impossible (printf "this release has persistence.size=%s and persistence.storageClass=%q. %s" $size $class $recreate) -}}
{{- end -}}
{{- else if and $existingClaim (ne $existingClaim (.existingClaim | default "")) -}}
{{- $unsafe = append $unsafe (printf "the node would start without its data; keep persistence.existingClaim=%s" $existingClaim) -}}
{{- end -}}
{{- end -}}
{{- if not (deepEqual $installed.spec.selector.matchLabels (include "hypercache.selector" . | fromYaml)) -}}
{{- $impossible = append $impossible "nameOverride is part of the StatefulSet's selector, which cannot change" -}}
{{- end -}}

{{- if eq .Values.mode "cluster" -}}
{{- $before := int $installed.spec.replicas -}}
{{- $after := include "hypercache.replicas" . | int -}}
{{- if lt $after $before -}}
{{- $leaving := list -}}
{{- range untilStep $after $before 1 }}{{ $leaving = append $leaving (printf "%s-%d" $name .) }}{{ end -}}
{{- $unsafe = append $unsafe (printf "replicas would go from %d to %d, and the cluster may need the other nodes for its quorum or its data. To scale down, first run `hypercache cluster leave NODE` for each of %s; see docs/kubernetes.md#scale" $before $after (join ", " $leaving)) -}}
{{- end -}}

{{- /* A rolling update goes from the highest ordinal down, and waits only for the pods that it has reached. */ -}}
{{- $unready := list -}}
{{- $passedOver := list -}}
{{- $ready := 0 -}}
{{- range until (min $before $after | int) -}}
{{- $podName := printf "%s-%d" $name . -}}
{{- $pod := lookup "v1" "Pod" $namespace $podName -}}
{{- $isReady := false -}}
{{- range dig "status" "conditions" list $pod -}}
{{- $isReady = or $isReady (and (eq .type "Ready") (eq .status "True")) -}}
{{- end -}}
{{- if and $isReady (not (dig "metadata" "deletionTimestamp" "" $pod)) -}}
{{- $ready = add1 $ready -}}
{{- $passedOver = $unready -}}
{{- else -}}
{{- $unready = append $unready $podName -}}
{{- end -}}
{{- end -}}
{{- $restartsPods := ne (include "hypercache.podChecksum" .) (dig "metadata" "annotations" "checksum/pods" "" $installed) -}}
{{- if and $restartsPods $passedOver -}}
{{- $unsafe = append $unsafe (printf "%s is not ready, and Kubernetes would restart the other pods regardless; wait until it is ready" (join ", " $passedOver)) -}}
{{- end -}}

{{- /* Without a ready pod, there is no quorum left to lose. */ -}}
{{- if $ready -}}
{{- $config := dig "data" "config.yaml" "" (lookup "v1" "ConfigMap" $namespace $name) | fromYaml -}}
{{- if and $config (ne (dig "security" "tls" "cluster" false $config) .Values.tls.cluster) -}}
{{- $unsafe = append $unsafe "tls.cluster would change, and nodes with different settings cannot connect; after such an upgrade, delete all pods at the same time" -}}
{{- end -}}

{{- $secretName := .Values.cluster.existingSecret | default $name -}}
{{- $secretKey := include "hypercache.clusterSecretKey" . -}}
{{- range dig "secrets" "projected" "sources" list $volumes -}}
{{- $item := first .secret.items -}}
{{- if and (eq $item.path "cluster-secret") (or (ne .secret.name $secretName) (ne $item.key $secretKey)) -}}
{{- $present := dig "data" $item.key "" (lookup "v1" "Secret" $namespace .secret.name) -}}
{{- $wanted := (lookup "v1" "Secret" $namespace $secretName).data | default dict -}}
{{- if not (and $present (has $present (list (get $wanted $secretKey) (get $wanted "previous-cluster-secret")))) -}}
{{- $unsafe = append $unsafe (printf "the cluster secret would no longer be that of the Secret %s, so restarted nodes could not rejoin; see docs/kubernetes.md#rotate-the-cluster-secret" .secret.name) -}}
{{- end -}}
{{- end -}}
{{- end -}}
{{- end -}}
{{- end -}}
{{- end -}}

{{- /* The override names a revision, so that --reuse-values does not carry it into the next upgrade. */ -}}
{{- if eq (int .Values.confirmRevision) (int .Release.Revision) }}{{ $unsafe = list }}{{ end -}}
{{- if or $impossible $unsafe -}}
{{- $override := ternary (printf " To upgrade anyway, add --set confirmRevision=%d." (int .Release.Revision)) "" (empty $impossible) -}}
{{- fail (printf "this upgrade is unsafe:\n- %s\nNothing was changed. If you did not intend these changes, add --reuse-values or your values file.%s" (join "\n- " (concat $impossible $unsafe)) $override) -}}
{{- end -}}
