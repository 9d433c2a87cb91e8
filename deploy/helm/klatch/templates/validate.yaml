{{- /* Rules that involve several values. values.schema.json has the rest. */}}
{{- $store := .Values.store }}
{{- if hasKey (include "klatch.givenSettings" . | fromYaml) "store.url" }}
{{- fail "move store.url from settings to the top level, as store: {url: ...}, which also chooses a Deployment without volumes" }}
{{- end }}
{{- if and (not $store.url) (or $store.user $store.passwordSecret.name $store.caSecret.name) }}
{{- fail "store.user, store.passwordSecret and store.caSecret do nothing without store.url" }}
{{- end }}
{{- if and $store.caSecret.name (not (contains "/run/secrets/store/ca.crt" $store.url)) }}
{{- fail "store.caSecret does nothing unless store.url names /run/secrets/store/ca.crt, in sslrootcert (PostgreSQL), ca-file (Couchbase) or cacert (etcd)" }}
{{- end }}
{{- if and .Values.autoscaling.enabled (not $store.url) }}
{{- fail "autoscaling needs store.url: with the embedded store, set replicaCount" }}
{{- end }}

{{- if and .Values.backup.existingClaim (not .Values.backup.every) }}
{{- fail "backup.existingClaim does nothing without backup.every" }}
{{- end }}
{{- if and $store.url .Values.backup.every (not .Values.backup.existingClaim) }}
{{- fail "backup.every needs backup.existingClaim, because with store.url the pods have no persistent volumes" }}
{{- end }}

{{- with .Values.recovery.pod }}
{{- $name := include "klatch.fullname" $ }}
{{- if $store.url }}
{{- fail "recovery.pod is only for the embedded store" }}
{{- else if int $.Values.replicaCount }}
{{- fail "recovery.pod needs replicaCount=0, because no node may run during a recovery" }}
{{- else if not (regexMatch (printf "^%s-[0-9]+$" $name) .) }}
{{- fail (printf "recovery.pod must be the name of a node's pod, such as %s-0" $name) }}
{{- end }}
{{- end }}

{{- if and .Values.serviceAccount.annotations (not .Values.serviceAccount.create) }}
{{- fail "serviceAccount.annotations does nothing without serviceAccount.create" }}
{{- end }}
