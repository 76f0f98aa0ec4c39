/**
 * Checks the last line of a deploying command against facts that the test has observed itself.
 *
 * Each phrase of `CLAIMS` that occurs in the line must be true. A line without any of them fails too, so that a change of
 * wording cannot silently disable the check.
 */
export type ServerFacts = {
  /** The host name and the IP address. */
  readonly names: readonly string[];
  /** The image that is live once the cluster has settled, or null if there is none. */
  readonly settled: string | null;
  /** The images that may have been live for the time being when the client last looked. */
  readonly transient: readonly (string | null)[];
  /** The hooks that have failed for the command's image. */
  readonly failedHooks: readonly string[];
};

export type Facts = {
  readonly path: string;
  /** The image that the command was to deploy. */
  readonly image: string;
  /** The image of a later command that overlapped this one. */
  readonly successor: string | null;
  readonly status: number | null;
  readonly servers: readonly ServerFacts[];
};

type Fields = {
  readonly id?: string;
  readonly path?: string;
  readonly where?: string;
  readonly hook?: string;
};
type Claim = readonly [pattern: string, isTrue: (facts: Facts, fields: Fields) => boolean];

const ID = "(?<id>[0-9a-f]{8,64}|nothing)";
const PATH = String.raw`(?<path>/[\w/]+)`;
const NAME = String.raw`\b(?:n\d+|127(?:\.\d+){3})\b`;
const NAMES = String.raw`${NAME}(?::\d+)?(?:(?:, | and )${NAME}(?::\d+)?)*`;
const WHERE = String.raw`(?<where>\d+ of \d+ servers?(?: \(${NAMES}\))?|${NAMES})`;

const CLAIMS: readonly Claim[] = [
  [`^Deployed ${ID} to ${PATH} on ${WHERE}`, isDeployed],
  [`^Rolled back ${PATH} to ${ID} on ${WHERE}`, isDeployed],
  // In plain output, the preceding line has the number of servers.
  [String.raw`^Rolled back ${PATH} to ${ID}\.$`, isServedSomewhere],
  [String.raw`^Stopped .* and returned ${PATH} to ${ID}\.$`, isServedSomewhere],
  [String.raw`^Cancelled .*; ${PATH} stays at ${ID}\.$`, isServedSomewhere],
  [`^Deployed ${ID} to ${PATH}, and a later version has replaced it`, isSuperseded],
  [`${ID} was superseded at ${PATH}`, isSuperseded],
  [`${ID} was deployed to ${PATH} on ${WHERE}`, staysDeployed],
  [`no server has confirmed ${ID} for ${PATH}`, ({ image }, { id = "" }) => image.startsWith(id)],
  [
    `${ID} is being deployed`,
    ({ successor, servers }, { id = "" }) =>
      [successor, ...servers.map(({ settled }) => settled)].some((image) => image?.startsWith(id)),
  ],
  [`${PATH} is (?:still )?serving ${ID}(?: on ${WHERE})?`, isServed],
  [`(?:,| and) ${ID} on ${WHERE}`, isServed],
  [`${PATH} has no live version(?: on ${WHERE})?`, isServed],
  [`${ID} was not deployed to ${PATH}`, isWithdrawn],
  [`(?:rollout|deployment) of ${ID}(?: to ${PATH})? (?:was cancelled|was stopped|failed)`, isWithdrawn],
  [
    `the (?<hook>check|after) hook failed on ${WHERE}`,
    (facts, { hook = "", where }) => holdsOn(facts, where, ({ failedHooks }) => failedHooks.includes(hook)),
  ],
];

/** Returns the first false claim of the line, or null if all are true. */
export function findFalseClaim(line: string, observed: Facts): string | null {
  if (line.startsWith("{")) return findFalseField(JSON.parse(line) as JsonResult, observed);
  const facts = line.includes("may still go live") ? observed : withoutLateArrivals(observed);
  if (/^error: /i.test(line) === (facts.status === 0)) return `it contradicts exit status ${facts.status}`;
  const claims = CLAIMS.flatMap(([pattern, isTrue]) =>
    Array.from(line.matchAll(new RegExp(pattern, "g")), (match) => {
      const fields: Fields = match.groups ?? {};
      return { text: match[0], isTrue: (fields.path ?? facts.path) === facts.path && isTrue(facts, fields) };
    }),
  );
  if (claims.length === 0) return "it states no known outcome";
  return claims.find(({ isTrue }) => !isTrue)?.text ?? null;
}

/** Unless a line warns that its version may still go live, it must not name another one where that version ends up. */
function withoutLateArrivals(facts: Facts): Facts {
  const servers = facts.servers.map((server) =>
    server.settled === facts.image ? { ...server, transient: [] } : server,
  );
  return { ...facts, servers };
}

type JsonUpload = {
  readonly image: string;
  readonly received: readonly string[];
  readonly summary?: string;
  readonly live?: readonly { readonly address: string; readonly image: string | null }[];
};
type JsonResult = {
  readonly ok?: boolean;
  readonly status?: number;
  readonly uploads?: readonly JsonUpload[];
};

function findFalseField({ ok, status, uploads = [] }: JsonResult, facts: Facts): string | null {
  if (status !== facts.status || ok !== (status === 0)) return `it contradicts exit status ${facts.status}`;
  if (ok && uploads.length === 0) return "it states no known outcome";
  for (const { image, received, summary, live = [] } of uploads) {
    if (image !== facts.image) return `image: ${image}`;
    if (ok && !isServed(facts, { id: image, where: received.join(", ") }))
      return `received: ${received.join(", ")}`;
    for (const each of live)
      if (!isServed(facts, { id: each.image ?? "nothing", where: each.address }))
        return `live: ${each.image} on ${each.address}`;
    const claim = summary === undefined ? null : findFalseClaim(ok ? summary : `error: ${summary}`, facts);
    if (claim !== null) return `summary: ${claim}`;
  }
  return null;
}

function isServed(facts: Facts, { id = "nothing", where }: Fields): boolean {
  return holdsOn(facts, where, ({ settled, transient }) =>
    [settled, ...transient].some((image) => (image ?? "nothing").startsWith(id)),
  );
}

function isDeployed(facts: Facts, fields: Fields): boolean {
  return facts.image.startsWith(fields.id ?? "") && isServed(facts, fields);
}

function isServedSomewhere(facts: Facts, fields: Fields): boolean {
  return isDeployed(facts, { ...fields, where: `1 of ${facts.servers.length}` });
}

/** A failed command must not report a version as deployed on a server that is about to revert it. */
function staysDeployed(facts: Facts, fields: Fields): boolean {
  const stays =
    facts.successor !== null || holdsOn(facts, fields.where, ({ settled }) => settled === facts.image);
  return stays && isDeployed(facts, fields);
}

function isSuperseded({ image, successor }: Facts, { id = "" }: Fields): boolean {
  return image.startsWith(id) && successor !== null;
}

function isWithdrawn({ image, servers }: Facts, { id = "" }: Fields): boolean {
  return image.startsWith(id) && servers.every(({ settled }) => settled !== image);
}

/**
 * @param where  names, a count or both. A count is a lower limit, because servers continue without the client. A claim
 *   without a place is about every server.
 */
function holdsOn(
  { servers }: Facts,
  where: string | undefined,
  holds: (server: ServerFacts) => boolean,
): boolean {
  if (where === undefined) return servers.every(holds);
  const matching = servers.filter(holds);
  const [, count = 1, total = servers.length] = /^(\d+) of (\d+)/.exec(where) ?? [];
  const named: readonly string[] = where.match(new RegExp(NAME, "g")) ?? [];
  return (
    Number(total) === servers.length &&
    matching.length >= Number(count) &&
    named.every((name) => matching.some(({ names }) => names.includes(name)))
  );
}
