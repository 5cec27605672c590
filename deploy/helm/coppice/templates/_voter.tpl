{{/* The voters' pod template. It must not depend on voters.bootstrap or voters.replicas, which change while a voter is
down. Takes $. */}}
{{- define "coppice.voterTemplate" -}}
{{- $name := include "coppice.name" . }}
{{- $host := printf "$(POD_NAME).%s-voter.%s" $name (include "coppice.domain" .) }}
{{- $values := deepCopy .Values.voters }}
{{- /* Otherwise kubectl prints a notice about the init container at each `exec` and `logs`. */}}
{{- $_ := set $values "podAnnotations" (merge (dict "kubectl.kubernetes.io/default-container" "voter") ($values.podAnnotations | default dict)) }}
{{- $tier := list . "voter" $values -}}
{{ include "coppice.server" $tier }}
        - --initial-advertise-peer-urls={{ include "coppice.peerScheme" . }}://{{ $host }}:2380
        - --advertise-client-urls={{ include "coppice.clientScheme" . }}://{{ $host }}:2379
        {{- with and (not (include "coppice.ownCompaction" .)) (include "coppice.defaultRetention" .) }}
        - --auto-compaction-retention={{ . }}
        {{- end }}
        {{- with include "coppice.etcd" . }}
        - {{ print "--attach-etcd=" . | quote }}
        {{- if $.Values.attach.tlsSecret }}
        - --attach-cacert=/etc/coppice/etcd-tls/ca.crt
        {{- if $.Values.attach.clientCertificate }}
        - --attach-cert=/etc/coppice/etcd-tls/tls.crt
        - --attach-key=/etc/coppice/etcd-tls/tls.key
        {{- end }}
        {{- end }}
        {{- with $.Values.attach.user }}
        - {{ print "--attach-user=" . | quote }}
        - --attach-password-file=/etc/coppice/etcd-login/password
        {{- end }}
        {{- end }}
  initContainers:
    - name: restore
      {{- include "coppice.container" $tier | nindent 6 }}
      command:
        - bash
        - -c
        - {{ .Files.Get "files/restore.sh" | toYaml | indent 8 | trim }}
      env:
        - name: BOOTSTRAP
          valueFrom: {configMapKeyRef: {name: {{ $name }}-members, key: BOOTSTRAP}}
      workingDir: /var/lib/coppice
      volumeMounts:
        - {name: data, mountPath: /var/lib/coppice}
{{- end }}

{{/* The effective voters.bootstrap. Once an upgrade has found all voters ready, `new` stands for `join`, so that voters
that all lose their volumes found no empty cluster. The members ConfigMap remembers that through an outage. An attached
cluster may be founded again, because etcd has its data. Takes $. */}}
{{- define "coppice.bootstrap" -}}
{{- $name := include "coppice.name" . }}{{ $bootstrap := .Values.voters.bootstrap }}
{{- if and (eq $bootstrap "new") (not (include "coppice.etcd" .)) }}
{{- with (lookup "v1" "ConfigMap" .Release.Namespace (print $name "-members")).data }}
{{- $ready := lookup "apps/v1" "StatefulSet" $.Release.Namespace (print $name "-voter") | dig "status" "readyReplicas" 0 | int }}
{{- if or (eq (get . "BOOTSTRAP") "join") (ge $ready (len (splitList "," .UPSTREAM))) }}{{ $bootstrap = "join" }}{{ end }}
{{- end }}
{{- end }}
{{- $bootstrap }}
{{- end }}

{{/* The history to keep unless a flag says otherwise; empty keeps all. Compaction cannot be undone, so only a cluster
that is known to be new gets a default, and the members ConfigMap remembers it. Takes $. */}}
{{- define "coppice.defaultRetention" -}}
{{- $name := include "coppice.name" . }}
{{- with lookup "v1" "ConfigMap" .Release.Namespace (print $name "-members") }}
{{- dig "data" "DEFAULT_RETENTION" "" . }}
{{- else }}
{{- /* Even an empty list is an object, except for a tool that only renders the chart. */}}
{{- $new := not (empty (lookup "apps/v1" "StatefulSet" .Release.Namespace "")) }}
{{- range until (int .Values.voters.replicas) }}
{{- if lookup "v1" "PersistentVolumeClaim" $.Release.Namespace (printf "data-%s-voter-%d" $name .) }}{{ $new = false }}{{ end }}
{{- end }}
{{- if $new }}1h{{ end }}
{{- end }}
{{- end }}

{{/* Not empty if the values have a compaction flag for the voters. Takes $. */}}
{{- define "coppice.ownCompaction" -}}
{{- range keys .Values.flags .Values.voters.flags }}{{ if hasPrefix "auto-compaction-" . }}true{{ end }}{{ end }}
{{- end }}
