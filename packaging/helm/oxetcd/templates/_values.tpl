{{/*
Checks for non-empty keys that the chart does not read. One that resembles an entry of known-values.yaml fails
if the result would contradict it. Each other key yields a warning, which starts with a newline. No
message shows a value, since it may be a password.
*/}}
{{- define "oxetcd.checkValues" -}}
{{- $known := .Files.Get "known-values.yaml" | fromYaml -}}
{{- $actual := dict -}}
{{- $entries := list -}}
{{- range $path, $aliases := $known.values -}}
  {{- $value := $.Values -}}
  {{- range splitList "." $path -}}
    {{- if not (kindIs "map" $value) -}}
      {{- fail (printf "%s must have keys below it, such as %s. Check their indentation" (splitList "." $path | first) $path) -}}
    {{- end -}}
    {{- $value = get $value . -}}
  {{- end -}}
  {{- if has $path (list "auth.enableJob" "monitoring.enabled") -}}
    {{- $value = include "oxetcd.isOn" $value | eq "true" -}}
  {{- end -}}
  {{- $_ := set $actual $path $value -}}
  {{- $entries = append $entries (dict "names" (append $aliases $path) "actual" $value "advice" (printf "use %s" $path)) -}}
{{- end -}}
{{- $extra := toJson (list .Values.extraArgs .Values.extraEnv) -}}
{{- range $known.switches -}}
  {{- $isOn := or .always (get $actual (.value | default "")) (regexMatch (.flag | default "^$") $extra) -}}
  {{- $entries = append $entries (dict "names" .names "isSwitch" true "isUnknown" (get $actual (.unknownWith | default "")) "actual" (not (empty $isOn)) "advice" .advice) -}}
{{- end -}}
{{- $bySpelling := dict -}}
{{- range $entry := $entries -}}
  {{- range .names -}}
    {{- $named := set (omit $entry "names") "pattern" (get $known.patterns .) -}}
    {{- range include "oxetcd.spellings" . | splitList " " -}}
      {{- $_ := set $bySpelling . $named -}}
    {{- end -}}
  {{- end -}}
{{- end -}}
{{- $check := dict "known" $known.values "bySpelling" $bySpelling "errors" list -}}
{{- /* A parent chart sets these two. */ -}}
{{- include "oxetcd.checkKeys" (list $check "" (omit .Values "global" "enabled")) -}}
{{- include "oxetcd.checkKeys" (list $check "podSecurityContext." (pick (.Values.podSecurityContext | default dict) "enabled")) -}}
{{- with $check.errors -}}
  {{- fail (printf "the chart does not read these keys, and the result would contradict them:\n%s\nCorrect or remove them. With --reuse-values, clear one with --set KEY=''" (join "\n" .)) -}}
{{- end -}}
{{- end -}}

{{/*
A name without case and punctuation, and if it is long also without each one of its letters. Two names
share a spelling if they differ by one typing error.
*/}}
{{- define "oxetcd.spellings" -}}
{{- $name := regexReplaceAll "[^a-z0-9]" (lower .) "" -}}
{{- $name -}}
{{- if ge (len $name) 8 -}}
  {{- range until (len $name) -}}
    {{- printf " %s%s" (substr 0 . $name) (substr (add1 . | int) -1 $name) -}}
  {{- end -}}
{{- end -}}
{{- end -}}

{{/*
Takes a wanted and an actual value. Empty if the actual one has all of the wanted one's keys or items.
A plain name equals {name: NAME}, as in image.pullSecrets.
*/}}
{{- define "oxetcd.isMissing" -}}
{{- $wanted := first . -}}
{{- $actual := last . -}}
{{- if or (kindIs "map" $wanted) (kindIs "map" $actual) -}}
  {{- $actual = ternary $actual (dict "name" $actual) (kindIs "map" $actual) -}}
  {{- range $key, $value := ternary $wanted (dict "name" $wanted) (kindIs "map" $wanted) -}}
    {{- include "oxetcd.isMissing" (list $value (index $actual $key)) -}}
  {{- end -}}
{{- else if and (kindIs "slice" $wanted) (kindIs "slice" $actual) -}}
  {{- range $item := $wanted -}}
    {{- $isFound := false -}}
    {{- range $actual -}}
      {{- $isFound = or $isFound (not (include "oxetcd.isMissing" (list $item .))) -}}
    {{- end -}}
    {{- ternary "" "true" $isFound -}}
  {{- end -}}
{{- else if ne (toString $wanted) (toString $actual) -}}
  true
{{- end -}}
{{- end -}}

{{/* Takes the state of the check, the prefix of a map's keys, and that map. */}}
{{- define "oxetcd.checkKeys" -}}
{{- $check := first . -}}
{{- $prefix := index . 1 -}}
{{- range $key, $value := last . -}}
  {{- $path := print $prefix $key -}}
  {{- $isRead := and (hasKey $check.known $path) (not (contains "." $key)) -}}
  {{- $isAnchor := regexMatch "^(x-|[_.])" $key -}}
  {{- if not (or $isRead $isAnchor (has (toJson $value) (list "null" `""` "[]" "{}"))) -}}
    {{- $entry := dict -}}
    {{- range include "oxetcd.spellings" $path | splitList " " -}}
      {{- $entry = or $entry (get $check.bySpelling .) -}}
    {{- end -}}
    {{- if $entry -}}
      {{- $wanted := $value -}}
      {{- if $entry.isSwitch -}}
        {{- $wanted = include "oxetcd.isOn" $value | eq "true" -}}
      {{- end -}}
      {{- $advice := print $entry.advice (ternary ", as nested keys" "" (contains "." $key)) -}}
      {{- $canContradict := and (not $entry.isUnknown) (regexMatch $entry.pattern (toJson $value)) -}}
      {{- if not (and $canContradict (include "oxetcd.isMissing" (list $wanted $entry.actual))) -}}
        {{- printf "\nWARNING: %q is ignored: %s." $path $advice -}}
      {{- else -}}
        {{- $_ := set $check "errors" (append $check.errors (printf "  %q: %s" $path $advice)) -}}
      {{- end -}}
    {{- else if kindIs "map" $value -}}
      {{- include "oxetcd.checkKeys" (list $check (print $path ".") $value) -}}
    {{- else -}}
      {{- printf "\nWARNING: %q is ignored: the chart has no such value." $path -}}
    {{- end -}}
  {{- end -}}
{{- end -}}
{{- end -}}
