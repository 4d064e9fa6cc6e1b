/**
 * Backups in S3-compatible storage, through the AWS SDK, which also finds the credentials. Import
 * this file lazily. `#s3` is the part of the SDK that `scripts/buildBundle.mjs` has bundled.
 */
import { addAbortSignal, type Readable } from 'node:stream';
import * as s3 from '#s3';
import { codeOf, InputError, rootMessageOf } from '../../base/errors.js';
import { ignore } from '../../base/ignore.js';
import { MIB } from '../../base/sizes.js';
import { formatS3Url, type S3Location } from '../../config/backupLocation.js';
import { DisconnectedError } from '../../protocol/errors.js';
import type { BackupStorage, StoredFile } from './storage.js';

const CONNECT_TIMEOUT_MS = 10_000;
/** The longest silence while a response is awaited. */
const IDLE_TIMEOUT_MS = 120_000;
/** Servers without regions accept this one, and AWS redirects from it. */
const DEFAULT_REGION = 'us-east-1';
const NO_CREDENTIALS = 'found no S3 credentials: set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY';

/**
 * An upload has at most 10,000 parts, and one part is in memory. Parts stay equal for the first
 * 31 GiB, because some servers require that, and then grow to reach a terabyte.
 */
const partBytes = (index: number): number =>
  8 * MIB * 2 ** Math.max(0, Math.floor(index / 1000) - 3);

/** A part is valid until the next is requested. Only the last one is short, and may be empty. */
async function* partsOf(chunks: AsyncIterable<Uint8Array>) {
  let index = 0;
  let buffer = Buffer.allocUnsafe(partBytes(index));
  let end = 0;
  for await (const chunk of chunks) {
    for (let at = 0; at < chunk.length; ) {
      if (end === buffer.length) {
        yield { bytes: buffer, isLast: false };
        if (partBytes(++index) > buffer.length) buffer = Buffer.allocUnsafe(partBytes(index));
        end = 0;
      }
      const length = Math.min(chunk.length - at, buffer.length - end);
      buffer.set(chunk.subarray(at, at + length), end);
      at += length;
      end += length;
    }
  }
  yield { bytes: buffer.subarray(0, end), isLast: true };
}

/** The class of the result decides the exit code of a command. */
function explain(error: unknown): Error {
  if (error instanceof s3.S3ServiceException) {
    const status = error.$metadata.httpStatusCode ?? 500;
    const message = `S3 responded with ${status} ${error.name}: ${error.message}`;
    return status < 500 ? new InputError(message) : new DisconnectedError(message);
  }
  if ((error as Error).name === 'CredentialsProviderError') return new InputError(NO_CREDENTIALS);
  return new DisconnectedError(
    `the request to S3 failed: ${rootMessageOf(error) || codeOf(error)}`,
  );
}

function createClient({ endpoint, region }: S3Location): s3.S3Client {
  const { env } = process;
  // The warning is about later versions of the SDK, and this one is pinned.
  env.AWS_SDK_JS_NODE_VERSION_SUPPORT_WARNING_DISABLED ??= 'true';
  const server = endpoint ?? (env.AWS_ENDPOINT_URL_S3 || env.AWS_ENDPOINT_URL);
  return new s3.S3Client({
    region: region ?? (env.AWS_REGION || env.AWS_DEFAULT_REGION || DEFAULT_REGION),
    // Few other servers have a host name for each bucket.
    ...(server ? { endpoint: server, forcePathStyle: true } : { followRegionRedirects: true }),
    // Many other servers reject the SDK's optional checksums. A backup has its own.
    requestChecksumCalculation: 'WHEN_REQUIRED',
    responseChecksumValidation: 'WHEN_REQUIRED',
    requestHandler: {
      connectionTimeout: CONNECT_TIMEOUT_MS,
      socketTimeout: IDLE_TIMEOUT_MS,
      // A storage needs no closing then, and its requests are few and large.
      httpAgent: { keepAlive: false },
      httpsAgent: { keepAlive: false },
    },
  });
}

export class S3Storage implements BackupStorage {
  readonly #location: S3Location;
  readonly #prefix: string;
  readonly #client: s3.S3Client;
  readonly #options: { readonly abortSignal?: AbortSignal };

  /** The key of `location` is the folder. `signal` ends all requests. */
  constructor(location: S3Location, signal?: AbortSignal) {
    this.#location = location;
    this.#prefix = location.key.replace(/(?<=[^/])$/, '/');
    this.#client = createClient(location);
    this.#options = signal === undefined ? {} : { abortSignal: signal };
  }

  #objectOf(name: string): { Bucket: string; Key: string } {
    return { Bucket: this.#location.bucket, Key: this.#prefix + name };
  }

  /** Only the SDK's own errors are explained, and not those of the chunks that are written. */
  #call<Output>(request: Promise<Output>): Promise<Output> {
    return request.catch((error: unknown) => Promise.reject(explain(error)));
  }

  locationOf(name: string): string {
    return formatS3Url({ ...this.#location, key: this.#prefix + name });
  }

  async list(): Promise<StoredFile[]> {
    const folder = { Bucket: this.#location.bucket, Prefix: this.#prefix, Delimiter: '/' };
    const files: StoredFile[] = [];
    let token: string | undefined;
    do {
      const command = new s3.ListObjectsV2Command({ ...folder, ContinuationToken: token });
      const page = await this.#call(this.#client.send(command, this.#options));
      for (const { Key = '', Size = 0 } of page.Contents ?? [])
        files.push({ name: Key.slice(this.#prefix.length), bytes: Size });
      token = page.NextContinuationToken;
    } while (token);
    return files;
  }

  async write(name: string, chunks: AsyncIterable<Uint8Array>): Promise<void> {
    const client = this.#client;
    const options = this.#options;
    const object = this.#objectOf(name);
    const Parts: s3.CompletedPart[] = [];
    let UploadId: string | undefined;
    try {
      for await (const { bytes: Body, isLast } of partsOf(chunks)) {
        if (isLast && UploadId === undefined) {
          await this.#call(client.send(new s3.PutObjectCommand({ ...object, Body }), options));
          return;
        }
        UploadId ??= await this.#startUpload(name);
        const PartNumber = Parts.length + 1;
        const part = new s3.UploadPartCommand({ ...object, UploadId, PartNumber, Body });
        Parts.push({ PartNumber, ETag: (await this.#call(client.send(part, options))).ETag });
      }
      const upload = { ...object, UploadId, MultipartUpload: { Parts } };
      await this.#call(client.send(new s3.CompleteMultipartUploadCommand(upload), options));
    } catch (error) {
      // Ignore a failed cleanup, so that it does not mask the original error.
      if (UploadId !== undefined) await this.#abortUpload(name, UploadId).catch(ignore);
      throw error;
    }
  }

  async #startUpload(name: string): Promise<string | undefined> {
    const command = new s3.CreateMultipartUploadCommand(this.#objectOf(name));
    return (await this.#call(this.#client.send(command, this.#options))).UploadId;
  }

  async #abortUpload(name: string, UploadId: string | undefined): Promise<void> {
    const command = new s3.AbortMultipartUploadCommand({ ...this.#objectOf(name), UploadId });
    await this.#call(this.#client.send(command, this.#options));
  }

  /** `range` is the value of a `Range` header. */
  async *read(name: string, range?: string): AsyncGenerator<Uint8Array> {
    const command = new s3.GetObjectCommand({ ...this.#objectOf(name), Range: range });
    const body = (await this.#call(this.#client.send(command, this.#options))).Body as Readable;
    const { abortSignal } = this.#options;
    try {
      yield* abortSignal === undefined ? body : addAbortSignal(abortSignal, body);
    } catch (error) {
      throw explain(error);
    }
  }

  async remove(name: string): Promise<void> {
    const command = new s3.DeleteObjectCommand(this.#objectOf(name));
    await this.#call(this.#client.send(command, this.#options));
  }

  /** Uploads beyond the first page are left to the next call. */
  async removeUnfinished(isSelected: (name: string) => boolean): Promise<void> {
    const folder = { Bucket: this.#location.bucket, Prefix: this.#prefix };
    const command = new s3.ListMultipartUploadsCommand(folder);
    const { Uploads = [] } = await this.#call(this.#client.send(command, this.#options));
    for (const { Key = '', UploadId } of Uploads) {
      const name = Key.slice(this.#prefix.length);
      if (isSelected(name)) await this.#abortUpload(name, UploadId);
    }
  }
}
