/** The lines of which a causal trace consists. */

/** Lines with the same `topic` are repeats of each other, even if their details differ. It defaults to the text. */
export type Description = { readonly text: string; readonly topic?: string };

/** One line of a causal trace. */
export type CausalTraceLine = Description & {
  /** Simulated time, in microseconds. */
  readonly time: number;
  /**
   * ID of the event or fault that the line describes. For a network fault, the ID of the event that sent the message.
   */
  readonly id: number;
  /** True if the line describes a message that a network fault affected. */
  readonly hit: boolean;
};
