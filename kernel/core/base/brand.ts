/** Branded types, which let the compiler distinguish validated values from plain strings and numbers. */

declare const brand: unique symbol;

/** A `T` that a parser has validated as a `Kind`. Brands accumulate, so a file name is still a byte string. */
export type Brand<T, Kind extends string> = T & { readonly [brand]: { readonly [kind in Kind]: true } };
