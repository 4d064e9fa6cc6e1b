# Regenerate shop/ with: npm run generate -- serializers
version: v2
inputs:
  - directory: examples/serializers/proto
plugins:
  - local: [npx, --yes, --prefer-offline, '@bufbuild/protoc-gen-es@2.17.0']
    out: examples/serializers
    opt: target=js+dts
