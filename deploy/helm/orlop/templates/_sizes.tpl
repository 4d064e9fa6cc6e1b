{{/* The bytes of a Kubernetes quantity that the schema has accepted. */}}
{{- define "orlop.quantityBytes" -}}
{{- $unit := regexFind "[A-Za-z]+$" (toString .) }}
{{- $factors := dict "" 1 "m" 1e-3 "k" 1e3 "M" 1e6 "G" 1e9 "T" 1e12 "P" 1e15
    "Ki" 0x400 "Mi" 0x100000 "Gi" 0x40000000 "Ti" 0x10000000000 "Pi" 0x4000000000000 }}
{{- mulf (trimSuffix $unit (toString .)) (get $factors $unit) | int64 }}
{{- end }}

{{/* The bytes of a size in the settings, where every unit is a power of 1024; 0 if it is none. */}}
{{- define "orlop.sizeBytes" -}}
{{- $text := toString . | lower | replace " " "" }}
{{- $unit := regexFind "[a-z]+$" $text }}
{{- $factors := dict "" 1 "k" 0x400 "m" 0x100000 "g" 0x40000000 "t" 0x10000000000 }}
{{- mulf (trimSuffix $unit $text) (get $factors (regexReplaceAll "i?b?$" $unit "")) | int64 }}
{{- end }}

{{/* Takes a number of bytes, and rounds it up. */}}
{{- define "orlop.mebibytes" -}}
{{ div (add . 0xfffff) 0x100000 }}Mi
{{- end }}

{{/* The bytes of the memory limit beyond the 192 MiB that the process itself needs at least. */}}
{{- define "orlop.spareBytes" -}}
{{ sub (include "orlop.quantityBytes" .Values.resources.limits.memory) (mul 192 0x100000) }}
{{- end }}

{{/* Orlop's own default is for a shared machine: a quarter of the limit, and at most 1 GiB. */}}
{{- define "orlop.memory" -}}
{{- $defaultMib := div (mul (include "orlop.spareBytes" .) 2) (mul 3 0x100000) }}
{{- get .Values.config "memory" | default (printf "%dmb" $defaultMib) }}
{{- end }}

{{/* One line for each size that does not fit another. */}}
{{- define "orlop.sizeProblems" -}}
{{- $memory := include "orlop.sizeBytes" (include "orlop.memory" .) | int64 }}
{{- $spare := include "orlop.spareBytes" . | int64 }}
{{- if lt $spare (mul 64 0x100000) }}
resources.limits.memory must be at least 256Mi
{{- else if and .Values.persistence.enabled (lt $spare (mul 192 0x100000)) }}
resources.limits.memory must be at least 384Mi with persistence.enabled
{{- else if le $memory 0 }}
config.memory must be a size, such as 512mb or 1.5Gi
{{- else if gt $memory $spare }}
config.memory must be at most {{ div $spare 0x100000 }}Mi, which is 192Mi below resources.limits.memory, or the pod is killed when the cache fills
{{- end }}

{{- /* The data log takes 2.5 times its data, and compaction needs a sixth more. */}}
{{- $tier := include "orlop.sizeBytes" (get .Values.config "tier" | toString | lower | trimPrefix "ssd:") }}
{{- $file := include "orlop.sizeBytes" (get .Values.config "data-file-size" | default "64mb") }}
{{- $needed := add (mul 3 (max $memory $file)) (div (mul 6 $tier) 5) (mul 4 $file) }}
{{- with .Values.persistence }}
{{- if and .enabled .checkSize (lt (int64 (include "orlop.quantityBytes" .size)) $needed) }}
persistence.size must be at least {{ include "orlop.mebibytes" $needed }}: three times config.memory, plus 1.2 times config.tier, plus four data log files
{{- end }}
{{- if and (int64 $tier) (not .enabled) }}
config.tier needs persistence.enabled
{{- end }}
{{- end }}

{{- $reserved := 0 }}
{{- $databases := list }}
{{- range .Values.quotas }}
{{- $reserved = add $reserved (include "orlop.sizeBytes" .size) }}
{{- if has (int .database) $databases }}
quotas lists database {{ int .database }} twice
{{- end }}
{{- $databases = append $databases (int .database) }}
{{- end }}
{{- if and $reserved (gt (mul 100 $reserved) (mul 60 $memory)) }}
quotas add up to {{ include "orlop.mebibytes" $reserved }}, which is more than 60 % of config.memory ({{ include "orlop.mebibytes" $memory }})
{{- end }}
{{- end }}
