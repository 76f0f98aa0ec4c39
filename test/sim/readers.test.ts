/** Clients that read, look or fail: each check of them finds a planted bug by a script of a few lines. */
import { expect, test } from "vitest";
import { verdictsOf } from "./planted.ts";

const UPLOAD = `seed 2
cluster 3 levels=1 append=no disk=weak
at 1500ms upload c1 /site/current #7 files=8 bytes=150000 to n1
`;

test.each([
  ["wrong_reading", "reader_mode_lost", "at 6s read c9 /site/current file=sub1/two%20words1 from n2"],
  [
    "reading_failed",
    "reader_window_kept",
    "at 6s read c9 /site/current from n1 n2\nat 6s when n1 serving nth=2 +1ms crash n1 disk=kept",
  ],
  [
    "reading_hangs",
    "reader_without_end",
    "at 6s pause n1\nat 6s pause n2\nat 6s read c9 /site/current deadline=1s from n1 n2\nrun until 20s",
  ],
  [
    "wrong_survey",
    "survey_without_images",
    "at 4s crash n3 disk=kept\nat 6s read c9 /site/current servers=yes from n2",
  ],
  [
    "reading_failed",
    "reader_line_kept",
    `at 5s link *>c9 delay=200ms..300ms
at 6s read c9 /site/current blocks=30s deadline=8s from n1 n2
at 10s reset n1 c9
at 15s reset n1 c9
at 20s reset n2 c9
at 25s reset n2 c9`,
  ],
  [
    "reading_failed",
    "reader_waits_for_silent",
    `at 6s read c8 /site/current blocks=15s deadline=9s from n1 n2
at 6s read c9 /site/current blocks=15s deadline=9s from n2 n1
at 9s betray n1 how=silent`,
  ],
  [
    "reading_hangs",
    "reader_deadline_put_off",
    "at 6s read c9 /site/current blocks=30s others=no deadline=5s from n1\nat 9s cut n1 c9\nrun until 50s",
  ],
  [
    "reading_failed",
    "reader_one_refusal",
    `at 6s read c9 /site/current blocks=15s from n1 n2 n3
at 8s betray n1 how=blocks
at 8s betray n2 how=blocks`,
  ],
  ["wrong_page", "page_of_other_images", "at 1520ms read c9 /site/other servers=yes from n1 n2 n3"],
  ["signed_early", "newest_not_counted", "at 6s upload c2 /site/current #8 files=2 skew=-9s look=yes to n2"],
  ["wrong_status", "status_of_started", "at 4s upload c2 /site/current #8 files=2 skew=-9s to n2"],
  [
    "falsely_blamed",
    "digests_of_old_files",
    [8, 9]
      .map((each) => `at ${each}s upload c4 /site/current #${each} files=290 bytes=200 cache=yes to n2`)
      .join("\n"),
  ],
  [
    "part_left",
    "reader_leaves_part",
    "at 6s read c9 /site/current others=no from n1\nat 6s when n1 serving nth=2 +1ms crash n1 disk=kept",
  ],
])("%s finds %s", { timeout: 120_000 }, async (code, name, lines) => {
  expect(await verdictsOf(`${UPLOAD}${lines}\n`, name)).toEqual({ healthy: null, planted: code });
});
