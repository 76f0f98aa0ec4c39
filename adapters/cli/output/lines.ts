/**
 * The plain-text reporter, for output that cannot be redrawn. It prints a line for each significant event, and a
 * progress line at a fixed interval.
 */
import { escaped } from "../../printable.ts";
import { createFacts, learn, tellOnce } from "./facts.ts";
import type { Output } from "./output.ts";
import {
  clocksSentence,
  finishedSentence,
  hookSentences,
  interruptedSentences,
  keySentences,
  missingSentences,
  progressSentence,
  rejectedSentence,
  safeLine,
  scannedSentence,
  scanSentence,
  slowClockSentence,
  sourceSentence,
  sourceWarnings,
  uncheckedSentence,
  unreachableSentence,
} from "./sentences.ts";
import { rescanSentence } from "./rescan.ts";
import { type Voice, withFail } from "./voice.ts";
import { createOutageFilter, membershipSentence, waitingSentences } from "./waiting.ts";

export type LineOptions = {
  readonly version: string;
  readonly stdout: Output;
  readonly stderr: Output;
  readonly progressMs: number;
  /** Returns the time since the command started. */
  readonly elapsedMs: () => number;
};

export function createLines({ version, stdout, stderr, progressMs, elapsedMs }: LineOptions): Voice {
  const facts = createFacts();
  const withoutRepeats = createOutageFilter();
  let publicKeys: readonly string[] = [];
  const say = (sentence: string) => stderr.write(`${escaped(sentence)}\n`);
  return withFail({
    progressMs,
    keys(keys, warnings) {
      publicKeys = keys;
      for (const sentence of keySentences(version, keys, warnings)) say(sentence);
    },
    report(report) {
      const upload = learn(facts, report);
      switch (report.type) {
        case "scan":
          return say(scanSentence(report));
        case "rescan":
          return say(`warning: ${rescanSentence(report)}`);
        case "scanned": {
          if (!tellOnce(facts, `scanned ${report.source}`)) return;
          for (const sentence of sourceWarnings(report)) say(sentence);
          return say(scannedSentence(report, elapsedMs()));
        }
        case "progress":
          if (upload !== null) say(progressSentence(upload));
          return;
        case "waiting":
          for (const sentence of waitingSentences(report, withoutRepeats(report))) say(sentence);
          return;
        case "membership":
          return say(`note: ${membershipSentence(report)}`);
        case "rejected":
        case "aborted":
          say(rejectedSentence(report, publicKeys));
          if (report.type === "aborted") for (const sentence of hookSentences(report)) say(sentence);
          return;
        case "unreachable":
          if (tellOnce(facts, `unreachable ${report.cluster} ${report.host}`))
            say(unreachableSentence(report));
          return;
        case "slow_clock":
          if (tellOnce(facts, "slow_clock")) say(slowClockSentence(report));
          return;
        case "safe":
          if (tellOnce(facts, `safe ${report.cluster} ${report.path}`))
            stdout.write(`${escaped(safeLine(report))}\n`);
          return;
        case "finished": {
          if (upload === null) return;
          say(finishedSentence(upload));
          for (const sentence of missingSentences(upload)) say(sentence);
          // Skip the note about check hooks when re-signing, because servers ran their check when the version first
          // arrived.
          const unchecked = report.isSignedAgain ? null : uncheckedSentence(upload);
          if (unchecked !== null) say(unchecked);
          return;
        }
        case "clocks":
          return say(clocksSentence(report));
        case "error":
          return say(`error: ${sourceSentence(report)}`);
        case "fetching": // `ciruela get` prints its own download progress.
        case "accepted":
        case "whole":
        case "hooks":
        case "confirmed":
          return; // The next progress line includes these events.
        case "received":
          for (const sentence of hookSentences(report)) say(sentence);
          return;
      }
    },
    data(line) {
      if (line !== null) stdout.write(`${escaped(line)}\n`);
    },
    bytes: (bytes) => stdout.write(bytes),
    note: say,
    error: (_, message) => say(`error: ${message}`),
    interrupted(signal) {
      for (const sentence of interruptedSentences(facts, signal)) say(sentence);
      for (const upload of facts.uploads.values())
        if (upload.finished === null) for (const sentence of missingSentences(upload)) say(sentence);
    },
    result() {},
  });
}
