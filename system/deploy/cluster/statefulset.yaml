# Three nodes of the coordination library on Kubernetes:
#
#   docker build -f system/deploy/Dockerfile --build-arg PROGRAM=clusternode -t localhost/queuebench/clusternode:local .
#   kubectl create secret generic clusternode --from-literal=secret="$(openssl rand -hex 32)"
#   kubectl apply -f system/deploy/cluster/statefulset.yaml
#
# No registry has that image. Load it into your nodes, or push it to your registry and change its name below.
#
# Pods start in parallel and resolve in DNS before they are ready: readiness needs as many members as the
# replication factor, so the first pod alone is never ready. A restarted pod stays a member; to remove
# one permanently, POST /remove-node first, then scale down.
apiVersion: v1
kind: Service
metadata:
  name: clusternode-peers
  labels: { app: clusternode }
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: { app: clusternode }
  ports:
    - { name: http, port: 8080 }
    - { name: raft, port: 9001 }
---
apiVersion: v1
kind: Service
metadata:
  name: clusternode
  labels: { app: clusternode }
spec:
  selector: { app: clusternode }
  ports:
    - { name: http, port: 8080 }
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: clusternode
spec:
  maxUnavailable: 1
  selector:
    matchLabels: { app: clusternode }
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: clusternode
spec:
  serviceName: clusternode-peers
  replicas: 3
  podManagementPolicy: Parallel
  selector:
    matchLabels: { app: clusternode }
  template:
    metadata:
      labels: { app: clusternode }
    spec:
      # A Service called kv or http in this namespace would otherwise set KV_PORT or HTTP_PORT, to a URL.
      enableServiceLinks: false
      terminationGracePeriodSeconds: 20
      securityContext:
        runAsNonRoot: true
        runAsUser: 10001
        fsGroup: 10001
        seccompProfile: { type: RuntimeDefault }
      affinity:
        podAntiAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm:
                topologyKey: kubernetes.io/hostname
                labelSelector:
                  matchLabels: { app: clusternode }
      containers:
        - name: clusternode
          image: localhost/queuebench/clusternode:local
          # Pod 0 bootstraps the cluster, unless the other pods already form one.
          command: ["bash", "-c"]
          args:
            - |
              [ "${NODE_ID##*-}" = 0 ] && export BOOTSTRAP=true
              exec /usr/local/bin/program
          env:
            - name: NODE_ID
              valueFrom: { fieldRef: { fieldPath: metadata.name } }
            - name: HTTP_ADDR
              value: ":8080"
            - name: RAFT_ADDR
              value: ":9001"
            - name: ADVERTISE_ADDR
              value: "$(NODE_ID).clusternode-peers:8080"
            - name: ADVERTISE_RAFT_ADDR
              value: "$(NODE_ID).clusternode-peers:9001"
            - name: JOIN_ADDR
              value: "clusternode-0.clusternode-peers:8080,clusternode-1.clusternode-peers:8080,clusternode-2.clusternode-peers:8080"
            - name: DATA_DIR
              value: /data
            - name: CLUSTER_NAME
              value: clusterkit-cluster
            - name: PARTITION_COUNT
              value: "64"
            - name: REPLICATION_FACTOR
              value: "3"
            - name: CLUSTER_SECRET
              valueFrom: { secretKeyRef: { name: clusternode, key: secret } }
          ports:
            - { name: http, containerPort: 8080 }
            - { name: raft, containerPort: 9001 }
          startupProbe:
            httpGet: { path: /health, port: http }
            periodSeconds: 2
            failureThreshold: 60
          livenessProbe:
            httpGet: { path: /health, port: http }
            periodSeconds: 5
            timeoutSeconds: 2
            failureThreshold: 6
          readinessProbe:
            httpGet: { path: /ready, port: http }
            periodSeconds: 2
            timeoutSeconds: 2
          resources:
            requests: { cpu: 100m, memory: 128Mi }
            limits: { memory: 1Gi }
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: { drop: [ALL] }
          volumeMounts:
            - { name: data, mountPath: /data }
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: { storage: 2Gi }
