/** Shows the script and its digest, and lets the visitor edit, save or share it. */
import { h, setChildren } from "../../../adapters/daemon/dashboard/browser/components/dom.ts";
import { button } from "../../reports/html/elements.ts";
import { encodeAddress } from "../address.ts";
import { checkScript } from "../limits.ts";
import { setText } from "./elements.ts";
import type { Player, Run } from "./player.ts";

const FILE_NAME = "playground.sim";
/** The provenance, `seed` and `cluster` lines precede the timed ones. */
const HEADER_LINES = 3;

export function createScriptPanel(player: Player): HTMLElement {
  const listing = h("div", {
    class: "listing",
    role: "region",
    tabindex: 0,
    "aria-label": "Lines of the script",
  });
  const editor = h("textarea", {
    rows: 10,
    spellcheck: "false",
    autocapitalize: "off",
    "aria-label": "Script to run",
    hidden: true,
  });
  /** On a narrow screen, the status line above the stage is out of sight while the visitor edits. */
  const error = h("p", { class: "edit-error", role: "alert", hidden: true });
  const [command, digest] = [h("code", { class: "command" }), h("code", { class: "digest" })];
  const edit = button(() => {
    if (editor.hidden) setEditing(true);
    else runEdited();
  }, "Edit");
  const discard = button(() => {
    setEditing(false);
    edit.focus();
  }, "Discard");
  const share = button(() => void copyLink(), "Copy link");
  let drawn: Run | null = null;

  function setEditing(isEditing: boolean): void {
    [listing.hidden, editor.hidden, discard.hidden] = [isEditing, !isEditing, !isEditing];
    error.hidden = true;
    setText(edit, isEditing ? "Run" : "Edit");
    editor.value = drawn?.text ?? "";
    if (isEditing) editor.focus();
  }

  /** Runs the editor's script, or shows its error and selects the faulty line. */
  function runEdited(): void {
    const checked = checkScript(editor.value);
    error.hidden = checked.ok;
    if (checked.ok) return player.open(editor.value);
    setText(error, checked.reason);
    if (checked.line === undefined) return;
    const lines = editor.value.split("\n").slice(0, checked.line);
    const end = lines.join("\n").length;
    editor.focus();
    editor.setSelectionRange(end - (lines.at(-1)?.length ?? 0), end);
  }

  async function copyLink(): Promise<void> {
    if (drawn === null) return;
    try {
      await navigator.clipboard.writeText(
        new URL(encodeAddress(drawn.text, drawn.bug?.mutant), location.href).href,
      );
      setText(share, "Copied");
    } catch {
      // Browsers offer the clipboard only to secure origins.
      player.set({
        notice: { kind: "warning", text: "The clipboard is unavailable. Copy the page's address instead." },
      });
    }
  }

  function save(): void {
    if (drawn !== null)
      h("a", { href: `data:text/plain,${encodeURIComponent(drawn.text)}`, download: FILE_NAME }).click();
  }

  setEditing(false);
  player.onChange(({ run, time }) => {
    if (run === null) return;
    if (run !== drawn) {
      drawn = run;
      setChildren(
        listing,
        ...run.text
          .trimEnd()
          .split("\n")
          .map((line) => h("div", {}, line)),
      );
      listing.scrollTop = listing.scrollHeight;
      setText(
        command,
        `npm run sim -- run ${FILE_NAME}${run.bug === null ? "" : ` --mutant ${run.bug.mutant}`}`,
      );
      setText(digest, run.scene.digest);
      setText(share, "Copy link");
      setEditing(false);
    }
    for (const [at, line] of run.script.lines.entries())
      listing.children[HEADER_LINES + at]?.classList.toggle("future", line.at > time);
  });
  return h(
    "section",
    { class: "panel", "aria-label": "Script" },
    h("strong", {}, "Script"),
    listing,
    editor,
    error,
    h("div", { class: "buttons" }, edit, discard, button(save, "Save"), share),
    h("p", {}, command, " replays it, with the digest ", digest),
  );
}
