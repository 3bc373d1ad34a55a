# A nightly backup of the cluster of kubernetes.yaml. Fill in the image and the store. docs/operate/kubernetes.md has the commands for
# the secret.
apiVersion: v1
kind: ServiceAccount
metadata: {name: flotilla-backup} # has no permissions in Kubernetes; on EKS, it can have an IAM role
---
apiVersion: batch/v1
kind: CronJob
metadata: {name: flotilla-backup}
spec:
  schedule: "0 3 * * *"
  concurrencyPolicy: Forbid
  jobTemplate:
    spec:
      backoffLimit: 3
      activeDeadlineSeconds: 82800 # while one backup runs, no other starts
      template:
        metadata: {labels: {app: flotilla-backup}}
        spec:
          restartPolicy: Never
          enableServiceLinks: false
          serviceAccountName: flotilla-backup
          automountServiceAccountToken: false
          securityContext: {runAsNonRoot: true, runAsUser: 1654, runAsGroup: 1654, fsGroup: 1654, seccompProfile: {type: RuntimeDefault}}
          containers:
            - name: backup
              image: registry.example.com/flotilla:1.11.0
              command: [flotilla, backup, "s3://backups/flotilla/", --incremental, --keep, "14"]
              env:
                - {name: FLOTILLA_ENDPOINT, value: "flotilla:8001"}
                - {name: FLOTILLA_CA, value: /etc/flotilla-backup/ca.crt}
                - {name: FLOTILLA_TOKEN_FILE, value: /etc/flotilla-backup/backup.token}
                - {name: FLOTILLA_S3_ENDPOINT, value: "https://s3.example.com"}
                - {name: FLOTILLA_S3_REGION, value: us-east-1}
                - {name: FLOTILLA_S3_ACCESS_KEY, value: flotilla}
                - {name: FLOTILLA_S3_SECRET_KEY_FILE, value: /etc/flotilla-backup/s3.secret}
              resources: # a shard's keys are buffered in /tmp before the upload
                requests: {cpu: 500m, memory: 512Mi, ephemeral-storage: 2Gi}
              securityContext: {allowPrivilegeEscalation: false, readOnlyRootFilesystem: true, capabilities: {drop: [ALL]}}
              volumeMounts:
                - {name: secrets, mountPath: /etc/flotilla-backup}
                - {name: tmp, mountPath: /tmp}
          volumes:
            - {name: secrets, secret: {secretName: flotilla-backup, defaultMode: 0440}}
            - {name: tmp, emptyDir: {}}
