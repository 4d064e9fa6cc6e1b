/**
 * Non-blocking file reads, for threads that also serve requests and so cannot use `Device`. Errors
 * are Node system errors with a `code`.
 */
import { close, open, read } from 'node:fs';

/** An open file. Offsets and lengths are in bytes. */
export interface AsyncFile {
  /** Reads up to `length` bytes at `offset` into the start of `bytes`. Resolves to 0 at EOF. */
  read(bytes: Uint8Array, length: number, offset: number): Promise<number>;
  close(): void;
}

export interface AsyncDevice {
  openToRead(path: string): Promise<AsyncFile>;
}

class SystemAsyncFile implements AsyncFile {
  readonly #descriptor: number;

  constructor(descriptor: number) {
    this.#descriptor = descriptor;
  }

  read(bytes: Uint8Array, length: number, offset: number): Promise<number> {
    return new Promise((resolve, reject) => {
      read(this.#descriptor, bytes, 0, length, offset, (error, count) => {
        if (error === null) resolve(count);
        else reject(error);
      });
    });
  }

  close(): void {
    // The file is read-only, so a failed close cannot lose data.
    close(this.#descriptor, () => {});
  }
}

/** The real file system. */
export const systemAsyncDevice: AsyncDevice = {
  openToRead(path) {
    return new Promise((resolve, reject) => {
      open(path, 'r', (error, descriptor) => {
        if (error === null) resolve(new SystemAsyncFile(descriptor));
        else reject(error);
      });
    });
  },
};
