# Three servers with certificates from the secret `kv-certs`. docs/operate/deployment.md has the steps.
apiVersion: v1
kind: Service
metadata:
  name: kv-peers
spec:
  clusterIP: None
  # Servers need each other in order to become ready.
  publishNotReadyAddresses: true
  selector: {app: kv}
  ports:
    - {name: raft, port: 7001}
    - {name: probes, port: 9001}
---
apiVersion: v1
kind: Service
metadata:
  name: kv
spec:
  selector: {app: kv}
  ports:
    - {name: https, port: 8001}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: kv
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {app: kv}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: kv
spec:
  replicas: 3
  serviceName: kv-peers
  # No server is ready alone.
  podManagementPolicy: Parallel
  # With that policy, a rolling update may replace a pod while another is unready, which loses the quorum.
  # Evict the pods instead, because an eviction obeys the disruption budget.
  updateStrategy: {type: OnDelete}
  selector:
    matchLabels: {app: kv}
  template:
    metadata:
      labels: {app: kv}
    spec:
      automountServiceAccountToken: false
      enableServiceLinks: false
      securityContext:
        runAsNonRoot: true
        runAsUser: 10001
        fsGroup: 10001
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: {type: RuntimeDefault}
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: kubernetes.io/hostname
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels: {app: kv}
      containers:
        - name: kv
          image: raft-kv
          imagePullPolicy: IfNotPresent
          args:
            - serve
            - --id=$(POD)
            - --peers=1=kv-0.kv-peers.$(NAMESPACE).svc:7001,2=kv-1.kv-peers.$(NAMESPACE).svc:7001,3=kv-2.kv-peers.$(NAMESPACE).svc:7001
            - --advertise=$(POD).kv-peers.$(NAMESPACE).svc:7001
            - --listen=0.0.0.0:7001
            - --http=0.0.0.0:8001
            - --probes=0.0.0.0:9001
            - --data=/var/lib/kv/data
            - --certs=/etc/kv/node.pem
            - --auto-join
            - --quota=512Mi
            - --log-format=json
          env:
            - name: POD
              valueFrom:
                fieldRef: {fieldPath: metadata.name}
            - name: NAMESPACE
              valueFrom:
                fieldRef: {fieldPath: metadata.namespace}
            # For commands such as `kubectl exec kv-0 -- kv init`.
            - {name: KV_CERTS, value: /etc/kv/node.pem}
          ports:
            - {name: raft, containerPort: 7001}
            - {name: https, containerPort: 8001}
            - {name: probes, containerPort: 9001}
          startupProbe:
            httpGet: {path: /livez, port: 9001}
            periodSeconds: 2
            failureThreshold: 900
          livenessProbe:
            httpGet: {path: /livez, port: 9001}
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
          readinessProbe:
            httpGet: {path: /readyz, port: 9001}
            periodSeconds: 2
            timeoutSeconds: 2
            # An election must not empty the service.
            failureThreshold: 3
          resources:
            requests: {cpu: 500m, memory: 1536Mi}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities:
              drop: [ALL]
          volumeMounts:
            - {name: data, mountPath: /var/lib/kv}
            # The container sees only its own key.
            - name: certs
              mountPath: /etc/kv/node.pem
              subPathExpr: $(POD).pem
              readOnly: true
      volumes:
        - name: certs
          secret: {secretName: kv-certs}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: {storage: 8Gi}
