/**
 * Non-blocking file reads, for threads that also serve requests and so cannot use `Device`. Errors
 * are Node system errors with a `code`.
 */
import { close, open, read } from 'node:fs';
import { promisify } from 'node:util';

/** An open file. Offsets and lengths are in bytes. */
export interface AsyncFile {
  /** Reads up to `length` bytes at `offset` into the start of `bytes`. Resolves to 0 at EOF. */
  read(bytes: Uint8Array, length: number, offset: number): Promise<number>;
  close(): void;
}

export interface AsyncDevice {
  openToRead(path: string): Promise<AsyncFile>;
}

function systemAsyncFile(descriptor: number): AsyncFile {
  return {
    read: (bytes, length, offset) =>
      new Promise((resolve, reject) => {
        read(descriptor, bytes, 0, length, offset, (error, count) => {
          if (error === null) resolve(count);
          else reject(error);
        });
      }),
    // The file is read-only, so a failed close cannot lose data.
    close: () => close(descriptor, () => {}),
  };
}

/** The real file system. */
export const systemAsyncDevice: AsyncDevice = {
  openToRead: async (path) => systemAsyncFile(await promisify(open)(path, 'r')),
};
