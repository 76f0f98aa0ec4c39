/** `ciruela approve`: signs a path and an image ID with another key, for a directory with `required-signatures`. */
import { errorResult } from "../../../kernel/core/base/result.ts";
import { type ImageId, parseImageId } from "../../../kernel/core/model/ids.ts";
import { APPROVAL_MS_MAX } from "../../../kernel/core/model/record.ts";
import { APPROVED_IMAGES_MAX } from "../../../kernel/client/records/commands.ts";
import { parseRetention } from "../../client/input/retain.ts";
import { approveOnCluster } from "../../client/records/change-records.ts";
import { joinWithAnd } from "../../client/report/format.ts";
import { jsonObject } from "../../client/report/json-schema.ts";
import { formatUtcTime } from "../../client/report/notices/record-messages.ts";
import { printable, shortId } from "../../client/report/text-formatting.ts";
import {
  accessOptions,
  DIR_OPTION,
  flag,
  optionParser,
  periodParser,
  RECORD_OPTIONS,
  repeated,
  withDefault,
  type OptionValues,
  optional,
  parseImageIdPrefix,
  RETAIN_OPTIONS,
} from "../args/options.ts";
import { defineCommand, type ParsedCommand, type CommandContext } from "../command.ts";
import { failRecordCommand, serverFieldsOf } from "../output/record-results.ts";
import { DEFAULT_STATUSES, SYSEXIT } from "../session/exit-status.ts";
import { withRecordKeys } from "../session/load-credentials.ts";
import { describeRecordFailure } from "../../client/records/record-tasks.ts";
import { printApprovalSubject, verifyPromotion } from "../../client/records/approval-subject.ts";
import { withFail } from "../../client/report/reporter.ts";
import type { SigningKey } from "../../crypto/ssh-keys/private-keys.ts";
import { parseEntryPoints } from "../args/hosts.ts";
import { combineResults, parseDirOption } from "../args/path-arguments.ts";
import { openSource } from "../workflows/promotion-source.ts";

const VERIFY_TIMEOUT_MS = 30_000;

const OPTIONS = {
  ...accessOptions("sign with"),
  dir: DIR_OPTION,
  images: repeated(
    "--version <ID>",
    "the image ID to approve, with all 64 digits",
    optionParser(
      (text) => parseImageId(text.toLowerCase()),
      "an image ID with all 64 digits, as the rejected command or `ciruela history --plain` prints it",
    ),
  ),
  from: optional("--from <SOURCE>", "verify that promoting SOURCE produces the images, and show its version"),
  image: optional("--from-version <ID>", "the version of SOURCE (default: its live one)", parseImageIdPrefix),
  ...RETAIN_OPTIONS,
  deletion: flag("--delete", "approve the deletion of the path instead"),
  dryRun: flag("--dry-run", "show what the cluster knows about the path and the image, and approve nothing"),
  validMs: withDefault(
    "24h",
    "--valid-for <DURATION>",
    "how long the approval can be used",
    periodParser(APPROVAL_MS_MAX, "30 days"),
  ),
  ...RECORD_OPTIONS,
};
type ApproveCommand = ParsedCommand<typeof OPTIONS, typeof parse>;

export default defineCommand({
  options: OPTIONS,
  common: ["--dir", "--version", "--valid-for", "--dry-run", "--identity"],
  examples: [
    `ciruela approve --target production --version ${"3f9c".repeat(16)}`,
    "ciruela approve -d /site/old --delete web1",
  ],
  remarks: [
    "A directory with `required-signatures: 2` in server.yaml rejects a deployment that only one key has signed, and the client prints the `approve` command for it. Run that command with another deploy key of the directory. It deploys nothing: the first user then repeats the deployment.",
    "An approval is valid for one path and one image. Once that version has been deployed, a rollback to it needs no new approval. See docs/reference/records.md.",
    "--from and the options for retained files repeat those of the rejected `promote`. They affect only what is shown, not what is approved.",
  ],
  statuses: {
    ...DEFAULT_STATUSES,
    [SYSEXIT.ok]: "at least one server has stored the approval, and passes it on to the others",
    [SYSEXIT.noInput]: "no server is configured for the path, or the image ID looks mistyped",
    [SYSEXIT.refused]:
      "the servers rejected the approval or do not support it, or none of your keys has access",
  },
  parse,
  run: withRecordKeys<ApproveCommand>(async (command, reporter, keys, context) => {
    const { path } = command;
    const images = [...new Set(command.images)] as ImageId[];
    const build = await identifyBuild(command, images, keys, context);
    const ids = (build === null ? images : [build]).map((image) => shortId(image));
    const approved = images.length === 0 ? "the deletion of" : `${joinWithAnd(ids)} for`;
    const subject = `${approved} ${printable(path)}`;
    const shown = await printApprovalSubject(command, build === null ? images : [], reporter);
    if (!shown.ok) return failRecordCommand(reporter, path, shown);
    if (command.dryRun) {
      if (!shown.value)
        return failRecordCommand(
          reporter,
          path,
          describeRecordFailure(command, { kind: "unreachable", servers: [] }, ""),
        );
      reporter.note(
        `Dry run: would approve ${subject}, if the servers accept your key and environment. Nothing was changed.`,
      );
      return SYSEXIT.ok;
    }
    const result = await approveOnCluster(command, images, keys, reporter);
    if (!result.ok) return failRecordCommand(reporter, path, result);
    const { expires } = result.value;
    reporter.data(
      `Approved ${subject} until ${formatUtcTime(expires)}.`,
      jsonObject("approved", {
        path,
        images,
        expires: new Date(expires).toISOString(),
        ...serverFieldsOf(result.value),
      }),
    );
    return SYSEXIT.ok;
  }),
});

/** Returns the ID of the version at `--from`, if the images are its promotion. A failure is only a warning. */
async function identifyBuild(
  { from, ...command }: ApproveCommand,
  images: readonly ImageId[],
  keys: readonly SigningKey[],
  context: CommandContext,
): Promise<ImageId | null> {
  if (from === null) return null;
  const warn = (_: string, cause: string): void =>
    context.reporter.note(`warning: --from is not verified: ${cause}`);
  const reporter = withFail({ ...context.reporter, error: warn });
  const settings = { ...command, from, trustedKeys: null, deadlineMs: VERIFY_TIMEOUT_MS };
  const origin = await openSource(settings, { ...context, reporter }, keys);
  if (typeof origin === "number") return null;
  const verified = await verifyPromotion(settings, origin, images, keys, reporter);
  if (!verified.ok) warn(verified.code, verified.detail);
  return verified.ok ? verified.value : null;
}

function parse(values: OptionValues<typeof OPTIONS>, hosts: readonly string[]) {
  const { images, deletion } = values;
  if (images.length > 0 === deletion)
    return errorResult("see_help", "required option: give either --version ID or --delete");
  if (values.from === null ? values.image !== null : deletion)
    return errorResult("see_help", "--from needs --version, and --from-version needs --from");
  const retention = parseRetention(values.retain, values.retainForMs, values.dropRetained);
  return images.length > APPROVED_IMAGES_MAX
    ? errorResult("see_help", `give at most ${APPROVED_IMAGES_MAX} image IDs`)
    : combineResults({ entryPoints: parseEntryPoints(hosts), path: parseDirOption(values.dir), retention });
}
