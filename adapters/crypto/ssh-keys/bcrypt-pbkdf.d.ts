/** Type declarations for the `bcrypt-pbkdf` package, which ships none. */
declare module "bcrypt-pbkdf" {
  type Bytes = Uint8Array;
  /** Derives a key from a passphrase and writes it to `key`. Returns 0 on success. */
  function pbkdf(
    pass: Bytes,
    passBytes: number,
    salt: Bytes,
    saltBytes: number,
    key: Bytes,
    keyBytes: number,
    rounds: number,
  ): number;
  const exported: { readonly pbkdf: typeof pbkdf };
  export default exported;
}
