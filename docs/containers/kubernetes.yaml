# A private network in Kubernetes: an authority and two members, which find each other through a headless Service. README.md has
# the commands.
apiVersion: v1
kind: Service
metadata:
  name: p2pnode
spec:
  clusterIP: None
  publishNotReadyAddresses: true # a node is ready only after its first sync, so peers must be able to resolve it earlier
  selector:
    app: p2pnode
  ports:
    - {name: tcp, port: 4747, protocol: TCP}
    - {name: quic, port: 4747, protocol: UDP}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: p2pnode-authority
spec:
  serviceName: p2pnode
  replicas: 1
  selector:
    matchLabels: {app: p2pnode, role: authority}
  template:
    metadata:
      labels: {app: p2pnode, role: authority}
    spec:
      securityContext:
        runAsNonRoot: true
        fsGroup: 65532
        fsGroupChangePolicy: OnRootMismatch # otherwise each mount makes identity.key group-writable, and the node refuses it
      containers:
        - name: p2pnode
          image: p2pnode
          env:
            - {name: P2PNODE_NETWORK_PRIVATE, value: "true"}
            - {name: P2PNODE_METRICS_LISTEN, value: "0.0.0.0:4749"}
            - {name: P2PNODE_NETWORK_MDNS, value: "false"}
            - {name: P2PNODE_NETWORK_UPNP, value: "false"}
          livenessProbe:
            httpGet: {path: /livez, port: 4749}
          readinessProbe:
            httpGet: {path: /readyz, port: 4749}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: data, mountPath: /data}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources: {requests: {storage: 1Gi}}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: p2pnode
spec:
  serviceName: p2pnode
  replicas: 2
  selector:
    matchLabels: {app: p2pnode, role: member}
  template:
    metadata:
      labels: {app: p2pnode, role: member}
    spec:
      securityContext:
        runAsNonRoot: true
        fsGroup: 65532
        fsGroupChangePolicy: OnRootMismatch # otherwise each mount makes identity.key group-writable, and the node refuses it
      containers:
        - name: p2pnode
          image: p2pnode
          env:
            - name: P2PNODE_INVITE # the pods start once this Secret exists
              valueFrom:
                secretKeyRef: {name: p2pnode-invite, key: token}
            - {name: P2PNODE_NETWORK_BOOTSTRAP, value: "p2pnode:4747"}
            - {name: P2PNODE_METRICS_LISTEN, value: "0.0.0.0:4749"}
            - {name: P2PNODE_NETWORK_MDNS, value: "false"}
            - {name: P2PNODE_NETWORK_UPNP, value: "false"}
          livenessProbe:
            httpGet: {path: /livez, port: 4749}
          readinessProbe:
            httpGet: {path: /readyz, port: 4749}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: data, mountPath: /data}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources: {requests: {storage: 1Gi}}
