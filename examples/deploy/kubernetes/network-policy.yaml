# Only pods of this shoal cluster can reach the gossip and RPC ports. The health port stays open for the kubelet's probes.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: shoal-cluster-shop
spec:
  podSelector:
    matchLabels:
      shoal-cluster: shop
  policyTypes: [Ingress]
  ingress:
    - from:
        - podSelector:
            matchLabels:
              shoal-cluster: shop
      ports:
        - port: 7946
          protocol: UDP
        - port: 7946
          protocol: TCP
        - port: 7947
          protocol: TCP
    - ports:
        - port: 8080
          protocol: TCP
---
# The policy above also selects the gateway's pods, so their HTTP port needs a rule of its own. To admit only your
# ingress controller, add `from` with a namespaceSelector for its namespace.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: gateway-http
spec:
  podSelector:
    matchLabels:
      app: gateway
  policyTypes: [Ingress]
  ingress:
    - ports:
        - port: 3000
          protocol: TCP
