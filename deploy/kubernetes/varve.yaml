# Three nodes with TLS, Kafka, AMQP and the console, for Kubernetes 1.31 or later. Push the image of deploy/docker to your
# registry and name it below. Then, with your namespace in place of "default":
#
#   varve cluster init varve-{1,2,3}.varve.default.svc --kafka --amqp --http --names varve-clients,varve-clients.default.svc,varve-clients.default.svc.cluster.local,varve.default.svc
#   sed -i.orig 's|/etc/varve/node-[0-9]*.key|/etc/varve-key/node.key|' varve-cluster/hosts/*/node-*.yaml
#   for id in 1 2 3; do echo "kafka.listeners: [{ name: tunnel, listen: 127.0.0.1:1909$id, plaintext: true }]" >> varve-cluster/hosts/*/node-$id.yaml; done
#   secret() { kubectl create secret generic "$1" $(printf ' --from-file=%s' "${@:2}") --dry-run=client --output yaml | kubectl apply --server-side --force-conflicts --filename -; }
#   upload() { secret varve varve-cluster/{ca.pem,*.yaml,hosts/*/node-*.{pem,yaml}}; secret varve-keys varve-cluster/hosts/*/node-*.key; }
#   upload
#   kubectl apply --filename varve.yaml
#
# The advertised names resolve only inside Kubernetes, so this function runs a command in a pod, with that node's certificate:
#
#   admin() { kubectl exec -i varve-1 -- varve "$@" --broker varve-1.varve.default.svc:9101 --tls-ca-file /etc/varve/ca.pem --tls-cert-file /etc/varve/node-1.pem --tls-key-file /etc/varve-key/node.key; }
#
# When all three pods run, found the cluster. Do this once, by hand: pods that ask for it again have lost their volumes.
#
#   admin cluster found
#
# Once they are ready, check the cluster, and give an application a PASSWORD and its rights:
#
#   kubectl exec varve-1 -- varve doctor --config /etc/varve/node-1.yaml
#   admin topic create orders --partitions 6
#   echo "$PASSWORD" | admin user set shop
#   admin acl add --who User:shop --may produce,consume --topics orders
#
# Applications need that password and varve-cluster/ca.pem, and connect to varve-clients.default.svc, which has only the ready pods.
# Kafka clients on your machine connect to 127.0.0.1:19091, with a password and without TLS, through the listener "tunnel":
#
#   for id in 1 2 3; do kubectl port-forward varve-$id 1909$id & done
#
# For clients in another network, give each pod a load balancer and another listener: see "Several listeners for one protocol" in
# docs/reference/configuration.md.
#
# Renew the certificates within 825 days. The nodes read the new ones without a restart:
#
#   varve cluster init --renew && upload
#
# Add a fourth node, and then set "replicas" below to 4 as well:
#
#   varve cluster init varve-4.varve.default.svc
#   sed -i.orig 's|/etc/varve/node-4.key|/etc/varve-key/node.key|' varve-cluster/hosts/*/node-4.yaml
#   echo "kafka.listeners: [{ name: tunnel, listen: 127.0.0.1:19094, plaintext: true }]" >> varve-cluster/hosts/*/node-4.yaml
#   upload && kubectl scale statefulset varve --replicas 4
#   until admin node add 4@varve-4.varve.default.svc:9101; do sleep 5; done
#
# Remove the last node. Its replicas must leave before its pod does:
#
#   admin node remove 4 && kubectl scale statefulset varve --replicas 3 && kubectl delete pvc data-varve-4
#
# A pod uses about one core. For several pods on each machine, see "On Kubernetes" in docs/guides/hosts.md.
#
# A change of this file, or "kubectl rollout restart", restarts no pod. Follow it with:
#
#   sh rollout.sh
apiVersion: v1
kind: Service
metadata:
  name: varve
  labels:
    app.kubernetes.io/name: varve
spec:
  clusterIP: None
  # Nodes must find each other to become ready.
  publishNotReadyAddresses: true
  selector:
    app.kubernetes.io/name: varve
  ports:
    - { name: varve, port: 9101 }
    - { name: kafka, port: 9093 }
    - { name: amqp, port: 5671 }
    - { name: https, port: 15671 }
    - { name: metrics, port: 9464 }
---
apiVersion: v1
kind: Service
metadata:
  name: varve-clients
  labels:
    app.kubernetes.io/name: varve
spec:
  selector:
    app.kubernetes.io/name: varve
  ports:
    - { name: varve, port: 9101 }
    - { name: kafka, port: 9093 }
    - { name: amqp, port: 5671 }
    - { name: https, port: 15671 }
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: varve
spec:
  maxUnavailable: 1
  selector:
    matchLabels:
      app.kubernetes.io/name: varve
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: varve
spec:
  serviceName: varve
  replicas: 3
  # A pod's index is its node id.
  ordinals:
    start: 1
  # The first start needs all nodes at once.
  podManagementPolicy: Parallel
  # RollingUpdate ignores the disruption budget, and would delete a second pod while another is not ready.
  updateStrategy:
    type: OnDelete
    rollingUpdate: null
  minReadySeconds: 10
  selector:
    matchLabels:
      app.kubernetes.io/name: varve
  template:
    metadata:
      labels:
        app.kubernetes.io/name: varve
    spec:
      automountServiceAccountToken: false
      enableServiceLinks: false
      terminationGracePeriodSeconds: 120
      securityContext:
        runAsNonRoot: true
        runAsUser: 1000
        runAsGroup: 1000
        fsGroup: 1000
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile:
          type: RuntimeDefault
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels:
                  app.kubernetes.io/name: varve
      topologySpreadConstraints:
        - topologyKey: topology.kubernetes.io/zone
          maxSkew: 1
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels:
              app.kubernetes.io/name: varve
      containers:
        - name: varve
          image: registry.example.com/varve:your-tag
          args: [node, --config, "/etc/varve/node-$(NODE_ID).yaml", --metrics-listen, "0.0.0.0:9464", "--rack=$(ZONE)"]
          env:
            - name: NODE_ID
              valueFrom:
                fieldRef:
                  fieldPath: metadata.labels['apps.kubernetes.io/pod-index']
            # Kubernetes 1.35 and later copy this label from the pod's machine. Without it, the node has no rack: to spread replicas
            # over zones then, remove --rack above, and set "rack" in each node-N.yaml to the zone of its volume.
            - name: ZONE
              valueFrom:
                fieldRef:
                  fieldPath: metadata.labels['topology.kubernetes.io/zone']
          ports:
            - { name: varve, containerPort: 9101 }
            - { name: kafka, containerPort: 9093 }
            - { name: amqp, containerPort: 5671 }
            - { name: https, containerPort: 15671 }
            - { name: metrics, containerPort: 9464 }
          # The port opens after crash recovery, which gets 30 minutes.
          startupProbe:
            httpGet: { path: /healthz, port: metrics }
            periodSeconds: 5
            failureThreshold: 360
          livenessProbe:
            httpGet: { path: /healthz, port: metrics }
            timeoutSeconds: 10
            failureThreshold: 6
          readinessProbe:
            httpGet: { path: /readyz, port: metrics }
            periodSeconds: 5
            timeoutSeconds: 5
          # No CPU limit: throttling delays heartbeats. The memory limit includes the page cache.
          resources:
            requests: { cpu: "1", memory: 4Gi }
            limits: { memory: 4Gi }
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities:
              drop: [ALL]
          volumeMounts:
            - { name: config, mountPath: /etc/varve, readOnly: true }
            - { name: data, mountPath: /var/lib/varve }
            # The container sees only its own key. A subPath gets no updates, but renewed certificates keep their keys.
            - { name: keys, mountPath: /etc/varve-key/node.key, subPathExpr: "node-$(NODE_ID).key", readOnly: true }
            # "varve restore-topics" unpacks a backup's metadata here.
            - { name: tmp, mountPath: /tmp }
      volumes:
        - name: config
          secret:
            secretName: varve
            defaultMode: 288 # 0440
        - name: keys
          secret:
            secretName: varve-keys
            defaultMode: 288
        - name: tmp
          emptyDir: {}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests:
            storage: 100Gi
