# Generated from deploy/helm by scripts/generate/kubernetes-manifests.sh. See docs/kubernetes.md.
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: hypercache
  labels:
    app.kubernetes.io/name: hypercache
spec:
  serviceName: hypercache-nodes
  replicas: 3
  # Pods start in parallel because no node is ready until the cluster has formed, or without a quorum.
  podManagementPolicy: Parallel
  selector:
    matchLabels:
      app.kubernetes.io/name: hypercache
  template:
    metadata:
      labels:
        app.kubernetes.io/name: hypercache
    spec:
      automountServiceAccountToken: false
      # The node does not use the variables that Kubernetes derives from services, such as
      # HYPERCACHE_PORT.
      enableServiceLinks: false
      # Longer than network.shutdown_timeout, so that a node can transfer leadership and finish
      # in-flight requests.
      terminationGracePeriodSeconds: 30
      securityContext:
        fsGroup: 10001
        fsGroupChangePolicy: OnRootMismatch
        runAsGroup: 10001
        runAsNonRoot: true
        runAsUser: 10001
        seccompProfile:
          type: RuntimeDefault
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: topology.kubernetes.io/zone
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels:
              app.kubernetes.io/name: hypercache
      affinity:
        podAntiAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
          - podAffinityTerm:
              labelSelector:
                matchLabels:
                  app.kubernetes.io/name: hypercache
              topologyKey: kubernetes.io/hostname
            weight: 100
      containers:
        - name: hypercache
          image: hypercache
          env:
            - name: HYPERCACHE_NODE_ID
              valueFrom: { fieldRef: { fieldPath: metadata.name } }
            - name: POD_NAMESPACE
              valueFrom: { fieldRef: { fieldPath: metadata.namespace } }
            - { name: HYPERCACHE_CONFIG, value: /etc/hypercache/config.yaml }
            - { name: HYPERCACHE_DATA_DIR, value: /var/lib/hypercache/data }
            - { name: HYPERCACHE_ANNOUNCE_HOST, value: $(HYPERCACHE_NODE_ID).hypercache-nodes }
            # Sentinel and cluster clients connect to this name, also from other namespaces.
            - name: HYPERCACHE_ANNOUNCE_CLIENT_HOST
              value: $(HYPERCACHE_NODE_ID).hypercache-nodes.$(POD_NAMESPACE).svc
            # Kubernetes 1.35 and later copy this label from the pod's node. Without it, the node has no zone.
            - name: HYPERCACHE_CLUSTER_ZONE
              valueFrom: { fieldRef: { fieldPath: "metadata.labels['topology.kubernetes.io/zone']" } }
            # The key exists only while the cluster secret is rotated.
            - name: HYPERCACHE_CLUSTER_PREVIOUS_SECRET
              valueFrom: { secretKeyRef: { name: "hypercache", key: previous-cluster-secret, optional: true } }
            - { name: HYPERCACHE_SENTINEL_ADDR, value: "0.0.0.0:26379" }
          ports:
            - { name: resp, containerPort: 8080 }
            - { name: http, containerPort: 9080 }
            - { name: cluster, containerPort: 8180 }
            - { name: gossip, containerPort: 7946, protocol: UDP }
            - { name: rpc, containerPort: 7966 }
            - { name: sentinel, containerPort: 26379 }
          # A node that loads its data, or waits for a quorum or for the operator, is live but not ready.
          livenessProbe:
            httpGet: { path: /health/live, port: http }
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
          readinessProbe:
            httpGet: { path: /health/ready, port: http }
            periodSeconds: 2
            timeoutSeconds: 2
          resources:
            limits:
              memory: 1536Mi
            requests:
              cpu: "1"
              memory: 1536Mi
          securityContext:
            allowPrivilegeEscalation: false
            capabilities:
              drop:
              - ALL
            readOnlyRootFilesystem: true
          volumeMounts:
            - { name: data, mountPath: /var/lib/hypercache }
            - { name: config, mountPath: /etc/hypercache, readOnly: true }
            - { name: secrets, mountPath: /run/secrets/hypercache, readOnly: true }
      volumes:
        - name: config
          configMap: { name: hypercache }
        - name: secrets
          secret: { secretName: hypercache, defaultMode: 0440 }
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: { storage: 10Gi }
