# A cluster of three Stampede daemons, each in a pod. It needs Kubernetes 1.28 or later. `make release` builds the image.
# Push it to a registry that the nodes can reach, and write its name there at "image" below:
#
#	docker load --input dist/stampede-*-amd64.image.tar
#	docker tag stampede registry.example.com/stampede
#	docker push registry.example.com/stampede
#
# Then make a key, and store it:
#
#	stampede keygen
#	kubectl create secret generic stampede --from-file=key=stampede.key
#	kubectl apply -f kubernetes.yaml
#	kubectl exec stampede-1 -- stampede status
#
# The pods are stampede-1, stampede-2 and stampede-3. The number in the name is the id of the processor.
# From another namespace, their name is stampede.NAMESPACE.svc.
#
# Before Kubernetes 1.28, leave out ordinals and STAMPEDE_ID, and use an image with a shell:
#
#	command: [sh, -c, "exec stampede daemon --id $((${HOSTNAME##*-} + 1))"]
apiVersion: v1
kind: Service
metadata:
  name: stampede
spec:
  clusterIP: None                    # the name stands for the addresses of all pods
  publishNotReadyAddresses: true     # pods must find each other before they are ready
  selector: {app: stampede}
  ports:
  - {name: cluster, port: 5501, protocol: UDP}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: stampede
spec:
  maxUnavailable: 1                  # when nodes are drained
  selector:
    matchLabels: {app: stampede}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: stampede
spec:
  serviceName: stampede
  replicas: 3                        # change STAMPEDE_EXPECT, too
  ordinals: {start: 1}               # the smallest id is 1
  podManagementPolicy: Parallel      # all start at once; updates still go from one pod to the next
  selector:
    matchLabels: {app: stampede}
  template:
    metadata:
      labels: {app: stampede}
    spec:
      enableServiceLinks: false      # no variables STAMPEDE_… for services: the daemon refuses those that it does not know
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        runAsGroup: 65532
        fsGroup: 65532               # may read the key, and create the socket
      topologySpreadConstraints:     # on different nodes, if there are enough
      - maxSkew: 1
        topologyKey: kubernetes.io/hostname
        whenUnsatisfiable: ScheduleAnyway
        labelSelector:
          matchLabels: {app: stampede}
      containers:
      # Your programs are further containers here. They find the daemon if they mount the volume run, too, and run as
      # the same user. The daemon accepts them before the pod is ready; `stampede wait --majority` waits for that.
      - name: stampede
        image: stampede
        command: [stampede, daemon]
        env:
        - name: STAMPEDE_ID
          valueFrom:
            fieldRef: {fieldPath: "metadata.labels['apps.kubernetes.io/pod-index']"}
        - {name: STAMPEDE_EXPECT, value: "1,2,3"}
        - {name: STAMPEDE_BIND, value: "0.0.0.0:5501"}
        - {name: STAMPEDE_PEERS, value: "stampede:5501"}
        - {name: STAMPEDE_KEY, value: /run/secrets/stampede/key}
        - {name: STAMPEDE_DAEMON_SOCKET, value: /run/stampede/stampede.sock}
        - {name: STAMPEDE_DAEMON_HTTP, value: "0.0.0.0:9750"}
        - {name: STAMPEDE_DAEMON_HTTP_REMOTE, value: "true"}
        ports:
        - {name: cluster, containerPort: 5501, protocol: UDP}
        - {name: http, containerPort: 9750}
        readinessProbe:              # not before this daemon has met a majority; from then on, whoever is missing
          httpGet: {path: /majorityz, port: http}
          periodSeconds: 2
        livenessProbe:               # not while it waits for others
          httpGet: {path: /healthz, port: http}
        securityContext:
          allowPrivilegeEscalation: false
          readOnlyRootFilesystem: true
          capabilities: {drop: [ALL]}
        volumeMounts:
        - {name: key, mountPath: /run/secrets/stampede, readOnly: true}
        - {name: run, mountPath: /run/stampede}
      volumes:
      - name: key
        secret: {secretName: stampede, defaultMode: 0440}
      - name: run
        emptyDir: {}
