type Result<T> = IteratorResult<T, void>;

/** An item of the current page takes one promise. An async generator would take three. */
class PageItems<T> implements AsyncGenerator<T, void, undefined> {
  readonly #pages: AsyncGenerator<readonly T[], void, undefined>;
  #page: readonly T[] = [];
  #at = 0;
  /** The last of the steps in progress, which run one after the other. */
  #lastStep: Promise<unknown> | undefined;

  constructor(pages: AsyncGenerator<readonly T[], void, undefined>) {
    this.#pages = pages;
  }

  next(): Promise<Result<T>> {
    if (this.#lastStep === undefined && this.#at < this.#page.length)
      return Promise.resolve({ value: this.#page[this.#at++] as T, done: false });
    return this.#inTurn(() => this.#nextItem());
  }

  async #nextItem(): Promise<Result<T>> {
    while (this.#at >= this.#page.length) {
      const result = await this.#pages.next();
      if (result.done) return result;
      this.#page = result.value;
      this.#at = 0;
    }
    return { value: this.#page[this.#at++] as T, done: false };
  }

  return(value?: void | PromiseLike<void>): Promise<Result<T>> {
    return this.#end(() => this.#pages.return(value));
  }

  throw(error: unknown): Promise<Result<T>> {
    return this.#end(() => this.#pages.throw(error));
  }

  #end(endPages: () => Promise<unknown>): Promise<Result<T>> {
    return this.#inTurn(async () => {
      this.#page = [];
      await endPages();
      return { value: undefined, done: true };
    });
  }

  #inTurn(step: () => Promise<Result<T>>): Promise<Result<T>> {
    const result = this.#lastStep?.then(step) ?? step();
    const onEnd = (): void => {
      if (this.#lastStep === ended) this.#lastStep = undefined;
    };
    const ended = result.then(onEnd, onEnd);
    this.#lastStep = ended;
    return result;
  }

  [Symbol.asyncIterator](): this {
    return this;
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.return();
  }
}

/** Yields the items of each page, like an async generator but much faster. */
export function flattenPages<T>(
  pages: AsyncGenerator<readonly T[], void, undefined>,
): AsyncGenerator<T, void, undefined> {
  return new PageItems(pages);
}
