/**
 * Decides whether the cluster accepts the signer of a version that the user is about to sign again.
 *
 * A signature covers every file, so signing again launders content: servers that have rejected it would accept it under
 * the user's key. One server's word is not enough, because that server may be the only one that accepts the signer.
 */
import { DIAGNOSTICS_ROUTE, parseDiagnostics } from "../../boundary/status/diagnostics-page.ts";
import { PAIR_SIZE } from "../../core/model/confirm-requirement.ts";
import { keyOf, type VPath } from "../../core/model/ids.ts";
import type { PublicKey } from "../../signatures/public-key.ts";
import { splitServers } from "../records/commands.ts";
import { isDown, type PageRoute, pageRouteOf, type SurveyedServer } from "../survey/survey.ts";
import { awaitTask, runTask, startTask, type TaskOf, type UpdateRoutine } from "./routine.ts";

const SURVEY_TIMEOUT_MS = 10_000;

export type SignerAcceptance = {
  readonly isAccepted: boolean;
  /** The numbers of servers that accept the signer, that reject it, and that have not reported their keys. */
  readonly accepting: number;
  readonly rejecting: number;
  readonly silent: number;
};

/**
 * @param signers the keys whose signatures of the version the client has verified
 * @param surveyed the servers, if the command has surveyed them already
 */
export function* pollSignerAcceptance(
  path: VPath,
  signers: readonly { readonly key: PublicKey }[],
  entryPoints: readonly string[],
  surveyed?: readonly SurveyedServer[],
): UpdateRoutine<SignerAcceptance> {
  const survey = { entryPoints, deadlineMs: SURVEY_TIMEOUT_MS, holdings: false, skipsUnheard: true };
  const servers = surveyed ?? (yield* runTask("survey", survey));
  const { responding, silent: absent } = splitServers(servers);
  // 0.6.12, which has no features, cannot report its keys, and does not count.
  const routes = responding
    .filter(({ features }) => features.length > 0)
    .map((server) => pageRouteOf(server, DIAGNOSTICS_ROUTE));
  const requests: (readonly [PageRoute, TaskOf<"page">])[] = [];
  for (const route of routes) requests.push([route, yield* startTask("page", route.request)]);
  const count = { accepting: 0, rejecting: 0, silent: absent.length };
  for (const [{ unwrap }, task] of requests) {
    const directory = parseDiagnostics(unwrap(yield* awaitTask(task)))?.directories[keyOf(path)];
    const keys = directory && [...directory.deploy_keys, ...(directory.retired_keys ?? [])];
    if (keys === undefined) count.silent += 1;
    else if (signers.some(({ key }) => keys.includes(key))) count.accepting += 1;
    else count.rejecting += 1;
  }
  const total = count.accepting + count.rejecting + count.silent;
  const isLastOfPair = total === PAIR_SIZE && count.accepting === 1 && absent.some(isDown);
  return { ...count, isAccepted: 2 * count.accepting > total || isLastOfPair };
}
