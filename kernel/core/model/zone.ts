/** Zones: operator-defined groups of servers with fast links between them, such as a data centre or a country. */

/** The syntax of a zone name. */
const ZONE = /^[A-Za-z0-9._-]{1,32}$/;

export function isZone(text: string): boolean {
  return ZONE.test(text);
}
