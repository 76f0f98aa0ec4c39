/**
 * Reloads the cluster keys, TLS certificate and page tokens while the server runs. Their files are re-read on every
 * poll, but `mode` and the certificate's paths change only on a reload. An invalid or missing key or certificate file
 * changes nothing. Page tokens, in contrast, always match their file.
 */
import { dirname, resolve } from "node:path";
import type { Event } from "../../../kernel/boundary/event.ts";
import type { ConfigProblem } from "../../config/config-problem.ts";
import type { SecurityOptions } from "../config/server-file.ts";
import { readTokens } from "../config/credentials/tokens-file.ts";
import type { Log } from "../monitoring/log.ts";
import type { Keyring, ServerCredentials } from "../../crypto/auth/keyring.ts";
import { createFileErrorTracker, createLastKnownGood } from "./last-known-good.ts";
import { readSavedMode, writeSavedMode } from "../lifecycle/security-mode-file.ts";
import {
  fatalSecurityProblems,
  loadSecurity,
  type SecuritySources,
  toKernelSecurity,
} from "../lifecycle/security-mode.ts";

export type LiveSecurity = {
  poll(log: Log): readonly Event[];
  /** Returns the active security options. */
  options(): SecurityOptions;
  /** Returns the problems that would prevent start-up with these options. */
  problemsOf(options: SecurityOptions): readonly ConfigProblem[];
  /** Sets new options, which take effect at the next `poll`. */
  replace(options: SecurityOptions): void;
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
  const { path, db, keyring, isForcedOpen, host, wall } = settings;
  const start = keyring.now();
  const keys = createLastKnownGood("cluster key", start.keys, (value) => value.map(({ id }) => id).join(" "));
  const certificates = createLastKnownGood("certificate", [start.certificate], JSON.stringify);
  const tokenErrors = createFileErrorTracker("page tokens");
  let { options } = settings;
  let holdsDatabaseLock = false;
  let saved = readSavedMode(db);

  function read(requested: SecurityOptions) {
    return loadSecurity({ path, options: requested, isForcedOpen, host, wall: wall() }, keyring.now().mode);
  }

  /**
   * Saves the security mode in the database if it has changed. After a failure, the next poll tries again and reports
   * the error.
   */
  function save(): readonly ConfigProblem[] {
    const { mode } = keyring.now();
    const problem = !holdsDatabaseLock || mode === saved ? null : writeSavedMode(db, mode);
    if (holdsDatabaseLock && problem === null) saved = mode;
    return problem === null ? [] : [problem];
  }

  function applyChange(next: ServerCredentials, log: Log): readonly Event[] {
    const before = keyring.now();
    const [security, previous] = [toKernelSecurity(next), toKernelSecurity(before)];
    const hasChanged = JSON.stringify(security) !== JSON.stringify(previous);
    const areTokensSame = JSON.stringify(next.tokens ?? []) === JSON.stringify(before.tokens ?? []);
    if (!hasChanged && areTokensSame && next.certificate === before.certificate) return [];
    keyring.replace(next);
    save();
    if (!hasChanged) return [];
    log.trace("security_changed", { mode: security.mode, keys: security.keys.join(" ") });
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
      const { mode } = found.keys.problems.length > 0 ? before : found;
      const { tokens, problems: tokenProblems } = readTokens(path);
      tokenErrors.update(tokenProblems, log);
      return [
        ...applyChange(
          {
            mode,
            keys: newKeys ?? before.keys,
            tokens,
            certificate,
          },
          log,
        ),
        ...[keys, certificates].flatMap(({ errors }) => errors.takeEvents()),
        ...tokenErrors.takeEvents(),
      ];
    },
    options: () => options,
    problemsOf: (requested) => fatalSecurityProblems(read(requested)),
    replace(requested) {
      options = requested;
    },
    onDatabaseLocked() {
      holdsDatabaseLock = true;
      save();
    },
    watchedDirectories() {
      if (options.certificate === null || isForcedOpen) return [];
      const { certificate, key, authority } = options.certificate;
      return [certificate, key, authority ?? key].map((each) => dirname(resolve(path, each)));
    },
  };
}
