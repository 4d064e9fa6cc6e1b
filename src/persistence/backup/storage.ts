/** A folder of backups, on a file system or in S3-compatible storage. */

export interface StoredFile {
  readonly name: string;
  readonly bytes: number;
}

export interface BackupStorage {
  /** The path or URL of a file, as `orlop restore` takes it. */
  locationOf(name: string): string;
  /** The complete files, in no order. */
  list(): Promise<StoredFile[]>;
  /** The file appears, or replaces another, only once it is complete and durable. */
  write(name: string, chunks: AsyncIterable<Uint8Array>): Promise<void>;
  read(name: string): AsyncIterable<Uint8Array>;
  remove(name: string): Promise<void>;
  /** Frees what killed writers have left of the files that `isSelected`. */
  removeUnfinished(isSelected: (name: string) => boolean): Promise<void>;
}
