/** The type tag that precedes each value in a recording. Changing the meaning of a number would change the format. */
export const TYPE_TAG = {
  undefined: 0,
  null: 1,
  false: 2,
  true: 3,
  varint: 4,
  negativeVarint: 5,
  /** A 64-bit floating-point number, little-endian. */
  float: 6,
  /** A string with one byte per character. */
  text: 7,
  /** A string with two bytes per character. */
  wideText: 8,
  /** A lowercase hexadecimal string, packed as two digits per byte. */
  hex: 9,
  textRef: 10,
  list: 11,
  map: 12,
  /** A `ProblemMap`: a map of problems that also counts its entries per kind of problem. */
  byAbout: 13,
  set: 14,
  newShape: 15,
  shape: 16,
  objectRef: 17,
  numbers: 18,
  /** A reference to an index by its image ID. The index itself is stored only once per recording. */
  index: 19,
  /** File contents or index text that the recording omits. Only the length is stored. */
  zeros: 20,
} as const;

/** The supported typed arrays, indexed by the byte that follows the `numbers` tag. */
export const TYPED_ARRAYS = [
  Uint8Array,
  Uint16Array,
  Uint32Array,
  Int32Array,
  Float64Array,
  Int8Array,
  Int16Array,
] as const;
