/** Seeded choices of edits, scenarios and operations. */
import { type Prng, randomBelow, shuffle } from "../../../kernel/core/base/prng.ts";

/** Returns a function that draws the cards in random order, and shuffles them again when none is left. */
export function createDeck<Card>(prng: Prng, cards: readonly Card[]): () => Card {
  let deck: Card[] = [];
  return () => {
    if (deck.length === 0) deck = shuffle(prng, cards);
    return deck.pop() as Card;
  };
}

export function pick<Item>({ prng }: { readonly prng: Prng }, items: readonly Item[]): Item {
  return items[randomBelow(prng, items.length)] as Item;
}

export function namesOf<Table extends object>(table: Table): (keyof Table & string)[] {
  return Object.keys(table) as (keyof Table & string)[];
}
