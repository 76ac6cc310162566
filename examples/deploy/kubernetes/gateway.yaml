# The HTTP gateway. It is a node of the cluster too, and the greeter pods are its seeds.
apiVersion: apps/v1
kind: Deployment
metadata:
  name: gateway
spec:
  replicas: 2
  # A pod that fails soon after it became ready also stops the rollout.
  minReadySeconds: 10
  # Report a stuck rollout well before SHOAL_READY_ALONE_AFTER lets it continue.
  progressDeadlineSeconds: 300
  selector:
    matchLabels:
      app: gateway
  strategy:
    rollingUpdate:
      maxUnavailable: 0
      maxSurge: 1
  template:
    metadata:
      labels:
        app: gateway
        shoal-cluster: shop
    spec:
      # Graceful shutdown: 5 s until the load balancer has noticed, 10 s for HTTP requests, 10 s to drain calls, 2 s to
      # announce the leave, 10 s for stop hooks, plus a margin.
      terminationGracePeriodSeconds: 45
      automountServiceAccountToken: false
      # With the container's settings below, this meets the Pod Security level `restricted`.
      securityContext:
        runAsNonRoot: true
        runAsUser: 1000
        runAsGroup: 1000
        seccompProfile:
          type: RuntimeDefault
      containers:
        - name: gateway
          image: greeter:1.0.0
          # Replace this command with the one that starts your own gateway.
          command: [node, gateway.js]
          # Add what your own code needs. See docs/guide/cluster-sizing.md.
          resources:
            requests: { cpu: 100m, memory: 256Mi }
            limits: { cpu: 500m, memory: 256Mi }
          securityContext:
            allowPrivilegeEscalation: false
            capabilities:
              drop: [ALL]
          env:
            # This saves CPU time with a memory limit of at most 512 MiB. Remove it if you set a higher limit, because
            # it can then double the CPU time.
            - name: NODE_OPTIONS
              value: --max-semi-space-size=8
            - name: POD_NAMESPACE
              valueFrom:
                fieldRef:
                  fieldPath: metadata.namespace
            # Each namespace is its own cluster. Never change the name of a running cluster, because that splits it.
            - name: SHOAL_CLUSTER
              value: $(POD_NAMESPACE)
            - name: SHOAL_BIND
              value: 0.0.0.0:7946
            - name: SHOAL_SEEDS
              value: dns://greeter-gossip:7946
            # A pod that reaches no other pod holds up the rollout for this long.
            - name: SHOAL_READY_ALONE_AFTER
              value: 15m
            - name: SHOAL_ADVERTISE
              valueFrom:
                fieldRef:
                  fieldPath: status.podIP
            - name: SHOAL_NAME
              valueFrom:
                fieldRef:
                  fieldPath: metadata.name
            - name: SHOAL_RPC_BIND
              value: 0.0.0.0:7947
            - name: SHOAL_HEALTH_BIND
              value: 0.0.0.0:8080
            # The pod does not start without this Secret. docs/guide/kubernetes.md shows how to create it.
            - name: SHOAL_KEYS
              valueFrom:
                secretKeyRef:
                  name: shoal
                  key: keys
            - name: SHOAL_OPERATOR_TOKENS
              valueFrom:
                secretKeyRef:
                  name: shoal
                  key: operator-tokens
            - name: PORT
              value: "3000"
            - name: DRAIN_MS
              value: "10000"
          ports:
            - name: http
              containerPort: 3000
              protocol: TCP
            - name: gossip-udp
              containerPort: 7946
              protocol: UDP
            - name: gossip-tcp
              containerPort: 7946
              protocol: TCP
            - name: calls
              containerPort: 7947
              protocol: TCP
            - name: health
              containerPort: 8080
              protocol: TCP
          readinessProbe:
            httpGet:
              path: /ready
              port: health
            periodSeconds: 5
          # Restart only an unresponsive process, because a restart rarely repairs a failed service.
          livenessProbe:
            httpGet:
              path: /live
              port: health
            periodSeconds: 10
            failureThreshold: 6
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: gateway
spec:
  maxUnavailable: 1
  selector:
    matchLabels:
      app: gateway
---
# Point your Ingress or load balancer at this Service.
apiVersion: v1
kind: Service
metadata:
  name: gateway
spec:
  selector:
    app: gateway
  ports:
    - name: http
      port: 80
      targetPort: http
