# Three nodes in Kubernetes. All join through the first, so its peer id must be known before it starts. The identities are kept in a
# Secret, so that a node that loses its volume keeps its identity:
#
#	for i in 0 1 2; do p2pnode --home p2pnode-$i init; done
#	kubectl create secret generic p2pnode --from-literal=first="$(p2pnode --home p2pnode-0 id)" \
#	    --from-file=p2pnode-0=p2pnode-0/identity.key --from-file=p2pnode-1=p2pnode-1/identity.key --from-file=p2pnode-2=p2pnode-2/identity.key
#	kubectl apply -f docs/containers/kubernetes.yaml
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
  name: p2pnode
spec:
  serviceName: p2pnode
  replicas: 3
  selector:
    matchLabels:
      app: p2pnode
  template:
    metadata:
      labels:
        app: p2pnode
    spec:
      containers:
        - name: p2pnode
          image: p2pnode
          env:
            - name: POD
              valueFrom: {fieldRef: {fieldPath: metadata.name}}
            - name: FIRST
              valueFrom: {secretKeyRef: {name: p2pnode, key: first}}
            - name: P2PNODE_NODE_IDENTITY_FILE
              value: /identities/$(POD)
            - name: P2PNODE_NETWORK_BOOTSTRAP
              value: /dns4/p2pnode-0.p2pnode/tcp/4747/p2p/$(FIRST)
            - name: P2PNODE_METRICS_LISTEN
              value: 0.0.0.0:4749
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
            - {name: identities, mountPath: /identities, readOnly: true}
      volumes:
        - name: identities
          secret: {secretName: p2pnode, defaultMode: 0400}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources: {requests: {storage: 1Gi}}
