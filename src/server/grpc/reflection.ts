/** The reflection service. It also describes the health service, so that grpcurl can call that. */
import type { Server } from '@grpc/grpc-js';
import { loadSync, type PackageDefinition } from '@grpc/proto-loader';
import { ReflectionService } from '@grpc/reflection';
import { protoPath as HEALTH_PROTO } from 'grpc-health-check';
import descriptor from 'protobufjs/ext/descriptor/index.js';
import { packageFile } from '../../base/packageRoot.js';
import { PROTO_FILES } from './schema.js';

interface MessageDescriptor {
  name: string;
  readonly field: { name: string; typeName?: string; proto3Optional?: boolean }[];
  readonly oneofDecl: { name: string }[];
  readonly nestedType: MessageDescriptor[];
  readonly options?: { readonly mapEntry?: boolean } | null;
}

/**
 * `@grpc/proto-loader` 0.8.1 omits the suffix `Entry` of a map's entry type, for which Go rejects
 * the file, and describes an `optional` field as an ordinary oneof.
 */
function corrected(bytes: Buffer): Uint8Array {
  const file = descriptor.FileDescriptorProto.decode(bytes);
  const { messageType } = file as unknown as { messageType: MessageDescriptor[] };
  for (const { field: fields, nestedType, oneofDecl } of messageType) {
    for (const field of fields)
      if (oneofDecl.some(({ name }) => name === `_${field.name}`)) field.proto3Optional = true;
    for (const entry of nestedType.filter(({ options }) => options?.mapEntry)) {
      for (const field of fields) if (field.typeName === entry.name) field.typeName += 'Entry';
      entry.name += 'Entry';
    }
  }
  return descriptor.FileDescriptorProto.encode(file).finish();
}

export function addReflection(server: Server): void {
  const options = { keepCase: true, includeDirs: [packageFile('schemas', 'proto')] };
  // Every message of a definition has the descriptors of all files.
  const message = loadSync([...PROTO_FILES, HEALTH_PROTO], options)['orlop.v1.Value'];
  const files = (message as { fileDescriptorProtos: Buffer[] }).fileDescriptorProtos;
  const definition = { all: { ...message, fileDescriptorProtos: files.map(corrected) } };
  new ReflectionService(definition as unknown as PackageDefinition).addToServer(server);
}
