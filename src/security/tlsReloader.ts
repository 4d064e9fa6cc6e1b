import type { Logger } from '../base/logger.js';
import type { Runtime } from '../base/runtime.js';
import type { Timer } from '../base/timers.js';
import type { TlsConfig } from '../config/config.js';
import { watchFiles } from './fileWatch.js';
import { loadTlsFiles, type TlsCredentials } from './tlsFiles.js';

export class TlsReloader {
  readonly #watch: Timer;
  #apply: (credentials: TlsCredentials) => void = () => {};
  #current: TlsCredentials;

  /** Throws `InputError` if the files are not valid. */
  constructor(config: TlsConfig, { clock, timers }: Runtime, log: Logger) {
    this.#current = loadTlsFiles(config, clock.nowMs());
    const reload = (): void => {
      const credentials = loadTlsFiles(config, clock.nowMs());
      this.#apply(credentials);
      this.#current = credentials;
    };
    const { certFile, keyFile, caFile } = config;
    const files = [certFile, keyFile, ...(caFile === undefined ? [] : [caFile])];
    this.#watch = watchFiles(files, { description: 'TLS files', log, timers, reload });
  }

  get current(): TlsCredentials {
    return this.#current;
  }

  /** Sets the function that applies new credentials. If it throws, the old ones stay current. */
  onChange(apply: (credentials: TlsCredentials) => void): void {
    this.#apply = apply;
  }

  stop(): void {
    this.#watch.cancel();
  }
}
