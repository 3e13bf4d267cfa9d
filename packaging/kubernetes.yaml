# Workers of a private swarm. Push the image of the Dockerfile to your registry, name it below, and then:
#
#   essaim swarm new lab > lab.swarm
#   kubectl create secret generic essaim --from-file=lab.swarm
#   kubectl apply -f packaging/kubernetes.yaml
#
# A pod with the same key submits jobs with `essaim run --swarm lab.swarm --peer essaim:4001 …`.
apiVersion: v1
kind: Service
metadata:
  name: essaim
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: { app: essaim }
  ports:
    - { name: tcp, port: 4001, protocol: TCP }
    - { name: quic, port: 4001, protocol: UDP }
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: essaim
spec:
  serviceName: essaim
  replicas: 4
  selector:
    matchLabels: { app: essaim }
  template:
    metadata:
      labels: { app: essaim }
    spec:
      automountServiceAccountToken: false
      # The variables for the service would look like settings of essaim.
      enableServiceLinks: false
      terminationGracePeriodSeconds: 60
      securityContext:
        runAsNonRoot: true
        runAsUser: 10001
        fsGroup: 10001
        seccompProfile: { type: RuntimeDefault }
      containers:
        - name: worker
          image: essaim
          imagePullPolicy: IfNotPresent
          # Multicast does not pass between pods. A worker finds all others through one of the first two.
          args: [join, --swarm=/key/lab.swarm, --listen=4001, --no-mdns, --nice=0, --disk=4GiB]
          env:
            - { name: ESSAIM_CONFIG, value: /settings/essaim.toml }
          # A worker lends the cores of its limit, and half of the memory.
          resources:
            limits: { cpu: "4", memory: 8Gi }
          securityContext:
            allowPrivilegeEscalation: false
            capabilities: { drop: [ALL] }
          volumeMounts:
            - { name: key, mountPath: /key, readOnly: true }
            - { name: settings, mountPath: /settings, readOnly: true }
            - { name: home, mountPath: /home/essaim }
      volumes:
        - name: key
          secret: { secretName: essaim, defaultMode: 288 }
        - name: settings
          configMap: { name: essaim }
  # The home keeps the results of absent authors, and the new key after `essaim swarm remove`.
  volumeClaimTemplates:
    - metadata: { name: home }
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: { storage: 10Gi }
---
# Peers in the settings need not exist yet, unlike those on the command line.
apiVersion: v1
kind: ConfigMap
metadata:
  name: essaim
data:
  essaim.toml: |
    peer = ["essaim-0.essaim:4001", "essaim-1.essaim:4001"]
