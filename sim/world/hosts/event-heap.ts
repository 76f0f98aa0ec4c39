/**
 * A priority queue of scheduled callbacks, ordered by (time, sequence) so that ties run in insertion order.
 *
 * Entries are stored in slots of typed arrays, and the binary heap holds slot numbers, so pushing and popping do not
 * allocate.
 */
export type EventHeap = {
  /** Schedules a callback. `cause` is the trace ID of the event or fault that scheduled it. */
  push(time: number, run: () => void, cause?: number): void;
  /** Removes the earliest entry, which `time`, `cause` and `run` then refer to. Returns false if the queue is empty. */
  pop(): boolean;
  time(): number;
  cause(): number;
  run(): void;
  /** Returns the time of the earliest entry, or `Infinity` if the queue is empty. */
  nextTime(): number;
  size(): number;
};

const INITIAL_CAPACITY = 256;
const NO_OP = (): void => {};

export function createEventHeap(): EventHeap {
  let times = new Float64Array(INITIAL_CAPACITY);
  let sequences = new Float64Array(INITIAL_CAPACITY);
  let causes = new Float64Array(INITIAL_CAPACITY);
  let order = new Int32Array(INITIAL_CAPACITY); // binary heap of slot numbers
  let free = new Int32Array(INITIAL_CAPACITY); // stack of reusable slot numbers
  const callbacks: (() => void)[] = [];
  let size = 0;
  let freeCount = 0;
  let sequence = 0;
  const popped = { time: 0, cause: 0, run: NO_OP };

  function isEarlier(a: number, b: number): boolean {
    const difference = (times[a] as number) - (times[b] as number);
    return difference < 0 || (difference === 0 && (sequences[a] as number) < (sequences[b] as number));
  }

  function grow(): void {
    const capacity = order.length * 2;
    times = copyInto(times, new Float64Array(capacity));
    sequences = copyInto(sequences, new Float64Array(capacity));
    causes = copyInto(causes, new Float64Array(capacity));
    order = copyInto(order, new Int32Array(capacity));
    free = copyInto(free, new Int32Array(capacity));
  }

  function siftUp(slot: number, from: number): void {
    let at = from;
    while (at > 0) {
      const parentIndex = (at - 1) >> 1;
      const parent = order[parentIndex] as number;
      if (!isEarlier(slot, parent)) break;
      order[at] = parent;
      at = parentIndex;
    }
    order[at] = slot;
  }

  function siftDown(slot: number): void {
    let at = 0;
    for (;;) {
      let childIndex = 2 * at + 1;
      if (childIndex >= size) break;
      if (childIndex + 1 < size && isEarlier(order[childIndex + 1] as number, order[childIndex] as number))
        childIndex += 1;
      const child = order[childIndex] as number;
      if (!isEarlier(child, slot)) break;
      order[at] = child;
      at = childIndex;
    }
    order[at] = slot;
  }

  return {
    push(time, run, cause = 0) {
      if (size === order.length) grow();
      const slot = freeCount > 0 ? (free[--freeCount] as number) : size;
      sequence += 1;
      times[slot] = time;
      sequences[slot] = sequence;
      causes[slot] = cause;
      callbacks[slot] = run;
      siftUp(slot, size);
      size += 1;
    },
    pop() {
      if (size === 0) return false;
      const first = order[0] as number;
      popped.time = times[first] as number;
      popped.cause = causes[first] as number;
      popped.run = callbacks[first] as () => void;
      callbacks[first] = NO_OP;
      free[freeCount] = first;
      freeCount += 1;
      size -= 1;
      if (size > 0) siftDown(order[size] as number);
      return true;
    },
    time: () => popped.time,
    cause: () => popped.cause,
    run: () => popped.run(),
    nextTime: () => (size === 0 ? Infinity : (times[order[0] as number] as number)),
    size: () => size,
  };
}

function copyInto<T extends Float64Array | Int32Array>(from: T, to: T): T {
  to.set(from);
  return to;
}
