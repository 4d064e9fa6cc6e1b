import { withResolvers } from '../base/promises.js';

/** Counts the tasks in progress, like Go's `WaitGroup`. */
export class PendingWork {
  #count = 0;
  #idle: ReturnType<typeof withResolvers<void>> | undefined;

  get isIdle(): boolean {
    return this.#count === 0;
  }

  begin(): void {
    this.#count++;
  }

  end(): void {
    if (--this.#count > 0 || this.#idle === undefined) return;
    this.#idle.resolve();
    this.#idle = undefined;
  }

  async whenIdle(): Promise<void> {
    if (this.isIdle) return;
    this.#idle ??= withResolvers<void>();
    await this.#idle.promise;
  }
}
