{{- /* Fails the rendering if the API server would refuse `resource`, with the sentence that the API server uses. Helm cannot
   ask the server itself, because the definitions are installed by the same release. */ -}}
{{- define "ottla.validate" -}}
{{- $subject := printf "%s %q is invalid" .resource.kind .resource.metadata.name -}}
{{- $schema := (first .definition.spec.versions).schema.openAPIV3Schema.properties.spec -}}
{{- include "ottla.validateField" (dict "subject" $subject "path" "spec" "value" .resource.spec "schema" $schema) -}}
{{- range $key, $_ := .resource.spec.config -}}
  {{- if eq $.resource.kind "Mirror" -}}
    {{- $rule := first (get $schema.properties.config "x-kubernetes-validations") -}}
    {{- if not (or (contains (squote $key) $rule.rule) (regexMatch "^(ottla[.])?mirror[.]" $key)) -}}
      {{- fail (printf "%s: spec.config[%s]: %s" $subject $key $rule.message) -}}
    {{- end -}}
  {{- else if and (kindIs "map" $.resource.spec.console) (hasPrefix "ottla.console." $key) -}}
    {{- fail (printf "%s: spec.config[%s]: the operator derives this from spec.console" $subject $key) -}}
  {{- else if and (kindIs "map" $.resource.spec.sqs) (eq "ottla.sqs.listener" $key) -}}
    {{- fail (printf "%s: spec.config[%s]: the operator derives this from spec.sqs" $subject $key) -}}
  {{- else if not (or (has $key (get $.configKeys $.resource.kind)) (hasPrefix "ottla." $key)) -}}
    {{- fail (printf "%s: spec.config[%s]: there is no such setting" $subject $key) -}}
  {{- end -}}
{{- end -}}
{{- end -}}

{{- define "ottla.validateField" -}}
{{- $type := get (dict "map" "object" "slice" "array" "string" "string" "bool" "boolean" "invalid" "null") (kindOf .value) -}}
{{- $type = $type | default (ternary "integer" "number" (regexMatch "^-?[0-9]+$" (toJson .value))) -}}
{{- $invalid := printf "%s: %s: Invalid value: %s" .subject .path (toJson .value) -}}
{{- if eq $type "null" -}}
{{- else if and .schema.type (ne .schema.type $type) (not (and (eq .schema.type "number") (eq $type "integer"))) -}}
  {{- fail (printf "%s: %s in body must be of type %s: %q" $invalid .path .schema.type $type) -}}
{{- else if and .schema.enum (not (has .value .schema.enum)) -}}
  {{- fail (printf "%s: %s: Unsupported value: %q: supported values: \"%s\"" .subject .path .value (join "\", \"" (compact .schema.enum))) -}}
{{- else if and .schema.pattern (not (regexMatch .schema.pattern (toString .value))) -}}
  {{- fail (printf "%s: %s in body should match '%s'" $invalid .path .schema.pattern) -}}
{{- else if and (hasKey .schema "minimum") (lt (float64 .value) (float64 .schema.minimum)) -}}
  {{- fail (printf "%s: %s in body should be greater than or equal to %v" $invalid .path .schema.minimum) -}}
{{- else if and (hasKey .schema "maximum") (gt (float64 .value) (float64 .schema.maximum)) -}}
  {{- fail (printf "%s: %s in body should be less than or equal to %v" $invalid .path .schema.maximum) -}}
{{- else if eq $type "array" -}}
  {{- range $index, $item := .value -}}
    {{- include "ottla.validateField" (dict "subject" $.subject "path" (printf "%s[%d]" $.path $index) "value" $item "schema" ($.schema.items | default dict)) -}}
  {{- end -}}
{{- else if eq $type "object" -}}
  {{- range $key, $item := .value -}}
    {{- $path := printf "%s.%s" $.path $key -}}
    {{- $field := get ($.schema.properties | default dict) $key | default $.schema.additionalProperties -}}
    {{- if not $field -}}{{- fail (printf "%s: unknown field %q" $.subject $path) -}}{{- end -}}
    {{- include "ottla.validateField" (dict "subject" $.subject "path" $path "value" $item "schema" $field) -}}
  {{- end -}}
  {{- range .schema.required -}}
    {{- if not (hasKey $.value .) -}}{{- fail (printf "%s: %s.%s: Required value" $.subject $.path .) -}}{{- end -}}
  {{- end -}}
{{- end -}}
{{- /* Templates cannot evaluate CEL. These are the three forms of rule that a typo breaks; the Job's dry run checks the others. */ -}}
{{- range $rule := get .schema "x-kubernetes-validations" | default list -}}
  {{- if and (eq $type "string") (hasPrefix "isQuantity(self)" $rule.rule) -}}
    {{- if not (regexMatch "^[0.]*[1-9][0-9.]*([KMGTPE]i|[kMGTPE]|[eE][0-9]+)?$" $.value) -}}{{- fail (printf "%s: %s" $invalid $rule.message) -}}{{- end -}}
  {{- else if and (eq $type "object") (hasPrefix "self.replicas > 0 ||" $rule.rule) -}}
    {{- if and (eq (toJson $.value.replicas) "0") (not $.value.pools) -}}{{- fail (printf "%s: %s" $.subject $rule.message) -}}{{- end -}}
  {{- else if and (eq $type "object") (hasPrefix "!self.exists(key," $rule.rule) -}}
    {{- range keys $.value -}}
      {{- if contains (squote .) $rule.rule -}}{{- fail (printf "%s: %s" $invalid $rule.message) -}}{{- end -}}
    {{- end -}}
  {{- end -}}
{{- end -}}
{{- end -}}
