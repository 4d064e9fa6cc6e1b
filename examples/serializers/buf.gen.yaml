# Regenerate shop/ with: npm run generate -- serializers
version: v2
inputs:
  - directory: examples/serializers/proto
plugins:
  - local: node_modules/.bin/protoc-gen-es
    out: examples/serializers
    opt: target=js+dts
