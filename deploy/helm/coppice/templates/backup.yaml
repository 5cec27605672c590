{{- /* An attached cluster refuses backups. */}}
{{- if and .Values.backup.enabled (not (include "coppice.etcd" .)) }}
{{- $backup := .Values.backup }}
{{- $claim := $backup.storage.existingClaim | default (print (include "coppice.name" .) "-backup") }}
{{- $job := list . "backup" $backup }}
apiVersion: batch/v1
kind: CronJob
metadata: {{- include "coppice.metadata" (list . "backup" "-backup") | nindent 2 }}
spec:
  schedule: {{ quote $backup.schedule }}
  concurrencyPolicy: Forbid
  jobTemplate:
    spec:
      backoffLimit: 3
      # A job that hangs would block all later ones.
      activeDeadlineSeconds: 3000
      template: {{- include "coppice.pod" $job | nindent 8 }}
          restartPolicy: Never
          containers:
            - name: backup
              {{- include "coppice.container" $job | nindent 14 }}
              command:
                - bash
                - -c
                - {{ .Files.Get "files/backup.sh" | toYaml | indent 16 | trim }}
              workingDir: /backups
              env:
                - {name: KEEP, value: {{ int $backup.keep | quote }}}
                - {name: COPPICECTL_ENDPOINTS, value: {{ include "coppice.backupEndpoints" . | quote }}}
                - {name: COPPICECTL_DIAL_TIMEOUT, value: 30s}
                {{- include "coppice.ctlEnv" . | trim | nindent 16 }}
                {{- with $backup.env }}
                {{- toYaml . | nindent 16 }}
                {{- end }}
              volumeMounts:
                - {name: backups, mountPath: /backups}
                {{- if .Values.tls.client.enabled }}
                - {name: root, mountPath: /etc/coppice/root, readOnly: true}
                {{- end }}
          volumes:
            - name: backups
              persistentVolumeClaim: {claimName: {{ quote $claim }}}
            {{- if .Values.tls.client.enabled }}
            - name: root
              secret: {secretName: {{ include "coppice.rootSecret" . | quote }}, defaultMode: 0440}
            {{- end }}
---
# Scale this to 1 to list, copy or delete backups. It has no pod otherwise, so that jobs can mount the volume.
apiVersion: apps/v1
kind: Deployment
metadata: {{- include "coppice.metadata" (list . "backup-files" "-backup-files") | nindent 2 }}
spec:
  replicas: 0
  selector:
    matchLabels: {{- include "coppice.selector" (list . "backup-files") | nindent 6 }}
  template: {{- include "coppice.pod" (list . "backup-files" $backup) | nindent 4 }}
      terminationGracePeriodSeconds: 1
      containers:
        - name: files
          {{- include "coppice.container" $job | nindent 10 }}
          command: [sleep, infinity]
          workingDir: /backups
          volumeMounts:
            - {name: backups, mountPath: /backups}
      volumes:
        - name: backups
          persistentVolumeClaim: {claimName: {{ quote $claim }}}
{{- if not $backup.storage.existingClaim }}
{{- $live := lookup "v1" "PersistentVolumeClaim" .Release.Namespace $claim }}
{{- /* Not every storage class can resize a volume. */}}
{{- $size := $backup.storage.size | default (dig "spec" "resources" "requests" "storage" "64Gi" $live) }}
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {{- include "coppice.metadata" (list . "backup" "-backup") | nindent 2 }}
  annotations:
    helm.sh/resource-policy: keep
spec: {{- include "coppice.claim" (dict "size" $size "className" $backup.storage.className) | nindent 2 }}
{{- if ne (dig "status" "phase" "" $live) "Bound" }}
{{- /* A Job cannot be changed, so other settings need another name. */}}
{{- $settings := list (include "coppice.pod" $job) (include "coppice.container" $job) | toJson | sha256sum | trunc 8 }}
---
# Most storage classes bind a claim when a pod first uses it, and `helm install --wait` waits for the binding.
apiVersion: batch/v1
kind: Job
metadata: {{- include "coppice.metadata" (list . "backup" (print "-bind-" $settings)) | nindent 2 }}
spec:
  template: {{- include "coppice.pod" $job | nindent 4 }}
      restartPolicy: Never
      containers:
        - name: bind
          {{- include "coppice.container" $job | nindent 10 }}
          command: [test, -w, /backups]
          volumeMounts:
            - {name: backups, mountPath: /backups}
      volumes:
        - name: backups
          persistentVolumeClaim: {claimName: {{ quote $claim }}}
{{- end }}
{{- end }}
{{- end }}
