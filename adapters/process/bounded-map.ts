import { dropOldest } from "../../kernel/core/base/bounded-map.ts";

/** A map with a size limit that evicts its oldest entries. Use it only to cache values that can be fetched again. */
export class BoundedMap<V> extends Map<string, V> {
  readonly #max: number;

  constructor(max: number) {
    super();
    this.#max = max;
  }

  override set(key: string, value: V): this {
    dropOldest(super.set(key, value), this.#max);
    return this;
  }
}
