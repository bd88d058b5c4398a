{{- /* Ingest, the processor and the ports for metrics have no log-in. A release that is upgraded with --reuse-values
       lacks these values, and gets the policies too. */ -}}
{{- $policy := .Values.networkPolicy | default dict -}}
{{- if dig "enabled" true $policy -}}
{{- $gateway := .Values.gateway -}}
{{- $grpc := .Values.grpc -}}
{{- $secure := not (empty $gateway.tlsSecret) -}}
{{- $services := list
  (dict "name" "api-gateway" "public" (ternary (list $gateway.port $gateway.tlsPort) (list $gateway.port) $secure) "inner" $gateway.metricsPort)
  (dict "name" "ingest" "inner" .Values.ingest.port "callers" (list "api-gateway"))
  (dict "name" "processor" "inner" .Values.processor.port "callers" (list "api-gateway" "ingest" "grpc-server")) -}}
{{- if $grpc.enabled -}}
{{- $services = append $services
  (dict "name" "grpc-server" "public" (ternary (list $grpc.port $grpc.tlsPort) (list $grpc.port) $secure) "inner" $grpc.httpPort) -}}
{{- end -}}
{{- range $services }}
{{- $service := dict "root" $ "name" .name }}
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ include "pipeline.name" $service }}
  labels: {{- include "pipeline.labels" $service | nindent 4 }}
spec:
  podSelector:
    matchLabels: {{- include "pipeline.selector" $service | nindent 6 }}
  policyTypes: [Ingress]
  ingress:
    {{- with .public }}
    - ports:
        {{- range . }}
        - { port: {{ . }} }
        {{- end }}
    {{- end }}
    {{- /* A rule with an empty `from` would let everybody in. */}}
    {{- if or .callers $policy.allowFrom }}
    - ports:
        - { port: {{ .inner }} }
      from:
        {{- range .callers }}
        - podSelector:
            matchLabels: {{- include "pipeline.selector" (dict "root" $ "name" .) | nindent 14 }}
        {{- end }}
        {{- with $policy.allowFrom }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
    {{- end }}
{{- end }}
{{- end }}
