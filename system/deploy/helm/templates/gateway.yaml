{{- $gateway := .Values.gateway -}}
{{- $ports := dict "http" $gateway.port -}}
{{- $metrics := $gateway.port -}}
{{- $env := list
  (dict "name" "API_PORT" "value" $gateway.port)
  (dict "name" "INGEST_URL" "value" (printf "http://%s:%v" (include "pipeline.name" (dict "root" . "name" "ingest")) .Values.ingest.port))
  (dict "name" "PROCESSOR_URL" "value" (printf "http://%s:%v" (include "pipeline.name" (dict "root" . "name" "processor")) .Values.processor.port)) -}}
{{- if $gateway.bearerTokenSecret.name -}}
{{- $metrics = $gateway.metricsPort -}}
{{- $env = append $env (dict "name" "METRICS_PORT" "value" $metrics) -}}
{{- end -}}
{{- if $gateway.tlsSecret -}}
{{- $ports = dict "http" $gateway.port "https" $gateway.tlsPort -}}
{{- $env = append $env (dict "name" "API_TLS_PORT" "value" $gateway.tlsPort) -}}
{{- end -}}
{{- $env = concat $env (include "pipeline.access" . | fromJsonArray) -}}
{{- include "pipeline.service" (dict "root" . "name" "api-gateway" "config" $gateway "ports" $ports "probePort" "http" "metricsPort" $metrics "env" $env "tls" $gateway.tlsSecret "token" $gateway.bearerTokenSecret.name) }}
