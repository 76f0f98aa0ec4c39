/**
 * Reloads the cluster keys, TLS certificate and page tokens while the server runs. Their files are re-read on every
 * poll, but `mode` and the certificate's paths change only on a reload. An invalid or missing key or certificate file
 * changes nothing. Page tokens, in contrast, always match their file.
 */
import { dirname, resolve } from "node:path";
import type { Event } from "../../kernel/event.ts";
import type { KeyedMode } from "../../kernel/security.ts";
import type { Problem } from "../config/problem.ts";
import type { SecurityOptions } from "../config/server-file.ts";
import { readTokens } from "../config/tokens-file.ts";
import type { Log } from "../log.ts";
import type { Keyring, Trusted } from "../trust/keyring.ts";
import { createComplaint, createLastGood } from "./last-good.ts";
import { hasNoImages, readMode, writeMode } from "./mode-file.ts";
import { problemsOf, readSecurity, type SavedMode, type SecuritySources, securityOf } from "./security.ts";

export type LiveSecurity = {
  poll(log: Log): readonly Event[];
  /** Returns the active security options. */
  options(): SecurityOptions;
  /** Returns the problems that would prevent start-up with these options. */
  problemsOf(options: SecurityOptions): readonly Problem[];
  /** Sets new options, which take effect at the next `poll`. */
  replace(options: SecurityOptions): void;
  /** Adopts the security mode that a new server has learnt from its peers. */
  adoptMode(mode: KeyedMode, log: Log): readonly Event[];
  /** Called once this server holds the database lock and may write to the database. */
  onDatabaseLocked(): void;
  /** Returns the directories that hold the certificate files. */
  watchedDirectories(): readonly string[];
};

export type LiveSecurityOptions = Omit<SecuritySources, "wall"> & {
  readonly db: string;
  readonly keyring: Keyring;
  readonly wall: () => number;
};

export function createLiveSecurity(settings: LiveSecurityOptions): LiveSecurity {
  const { path, db, keyring, isForcedOpen: isOpened, wall } = settings;
  const start = keyring.now();
  const keys = createLastGood("cluster key", start.keys, (value) => value.map(({ id }) => id).join(" "));
  const certificates = createLastGood("certificate", [start.certificate], JSON.stringify);
  const ofTokens = createComplaint("page tokens");
  let { options } = settings;
  let isClaimed = false;
  let saved = readMode(db);

  function read(wanted: SecurityOptions) {
    const now = savedOf(keyring.now());
    const before = now === "open" && hasNoImages(db) ? "new" : now;
    return readSecurity({ path, options: wanted, isForcedOpen: isOpened, wall: wall() }, before);
  }

  /** Persists the mode if it has changed. After a failure, the next poll tries again and reports the error. */
  function save(): readonly Problem[] {
    const mode = savedOf(keyring.now());
    const problem = !isClaimed || mode === (saved === "new" ? "open" : saved) ? null : writeMode(db, mode);
    if (isClaimed && problem === null) saved = mode;
    return problem === null ? [] : [problem];
  }

  function change(next: Trusted, log: Log): readonly Event[] {
    const before = keyring.now();
    const [security, known] = [securityOf(next), securityOf(before)];
    const isOther = JSON.stringify(security) !== JSON.stringify(known);
    const areTokensSame = JSON.stringify(next.tokens ?? []) === JSON.stringify(before.tokens ?? []);
    if (!isOther && areTokensSame && next.certificate === before.certificate) return [];
    keyring.replace(next);
    save();
    if (!isOther) return [];
    const [names, namesBefore] = [security.keys.join(" "), known.keys.join(" ")];
    if (security.mode !== known.mode || names !== namesBefore)
      log.trace("security_changed", { mode: security.mode, keys: names });
    return [{ kind: "security_changed", security }];
  }

  return {
    poll(log) {
      const before = keyring.now();
      const found = read(options);
      const warnings = [...found.keys.warnings, ...save()];
      const newKeys = keys.update(found.keys.value, found.keys.problems, log, warnings);
      const { value, problems, warnings: doubts } = found.certificate;
      const [certificate = before.certificate] = certificates.update([value], problems, log, doubts) ?? [];
      const { mode, follows } = found.keys.problems.length > 0 ? before : found;
      const { tokens, problems: wrongTokens } = readTokens(path);
      ofTokens.update(wrongTokens, log);
      return [
        ...change(
          {
            mode,
            ...(follows === true ? { follows } : {}),
            keys: newKeys ?? before.keys,
            tokens,
            certificate,
          },
          log,
        ),
        ...[keys, certificates].flatMap(({ errors: complaint }) => complaint.takeEvents()),
        ...ofTokens.takeEvents(),
      ];
    },
    options: () => options,
    problemsOf: (wanted) => problemsOf(read(wanted)),
    replace(wanted) {
      options = wanted;
    },
    adoptMode(mode, log) {
      const { follows, ...trusted } = keyring.now();
      return follows === true ? change({ ...trusted, mode }, log) : [];
    },
    onDatabaseLocked() {
      isClaimed = true;
      save();
    },
    watchedDirectories() {
      if (options.certificate === null || isOpened) return [];
      const { certificate, key, authority } = options.certificate;
      return [certificate, key, authority ?? key].map((each) => dirname(resolve(path, each)));
    },
  };
}

function savedOf({ mode, follows }: Trusted): SavedMode {
  return follows === true ? "following" : mode;
}
