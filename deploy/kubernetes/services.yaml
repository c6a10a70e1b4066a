# Generated from deploy/helm by scripts/generate/kubernetes-manifests.sh. See docs/kubernetes.md.
# For clients. Any node serves any key.
apiVersion: v1
kind: Service
metadata:
  name: hypercache
  labels:
    app.kubernetes.io/name: hypercache
spec:
  selector:
    app.kubernetes.io/name: "hypercache"
  ports:
    - { name: resp, port: 8080, targetPort: resp }
    - { name: http, port: 9080, targetPort: http }
    - { name: cluster, port: 8180, targetPort: cluster }
    - { name: sentinel, port: 26379, targetPort: sentinel }
---
# Gives each node a DNS name. Nodes must discover each other before they are ready, and the operator
# must reach them when none is.
apiVersion: v1
kind: Service
metadata:
  name: hypercache-nodes
  labels:
    app.kubernetes.io/name: hypercache
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector:
    app.kubernetes.io/name: "hypercache"
  ports:
    - { name: resp, port: 8080, targetPort: resp }
    - { name: cluster, port: 8180, targetPort: cluster }
    - { name: gossip, port: 7946, targetPort: gossip, protocol: UDP }
    - { name: rpc, port: 7966, targetPort: rpc }
    - { name: sentinel, port: 26379, targetPort: sentinel }
