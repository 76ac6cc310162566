# The API server refuses pods in this namespace that do not meet the Pod Security level `restricted`, and warns about
# workloads that would create such pods.
apiVersion: v1
kind: Namespace
metadata:
  name: shop
  labels:
    pod-security.kubernetes.io/enforce: restricted
    pod-security.kubernetes.io/warn: restricted
