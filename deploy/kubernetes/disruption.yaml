# With three nodes and a replication factor of 3, one node may be unavailable.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: hypercache
  labels: { app.kubernetes.io/name: hypercache }
spec:
  maxUnavailable: 1
  selector:
    matchLabels: { app.kubernetes.io/name: hypercache }
