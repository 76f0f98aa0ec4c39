/** The shrunk scenarios in which the model has found a bug. `commands.ts` describes their notation. */
import { expect, test } from "vitest";
import { explain, failureOf } from "./shrink.ts";

const SCENARIOS: Readonly<Record<string, string>> = {
  "a job revokes a key that an earlier job has added": `cluster 1
    alice add k2 master.key; alice commit; alice push; ci 0
    alice remove k2 master.key; alice commit; alice push; ci 0`,
  "an upgrade does not skip a pending revocation":
    "cluster 1; release; alice remove k1 master.key; alice setup",
  "a commit does not restore a revoked key in another file": `cluster 1
    alice remove k1 master.key; alice setup --yes; alice add k1 keys/team.key; alice commit; alice push; ci 0`,
  "a checkout that still has the line finishes an interrupted delisting": `cluster 3 no-git
    bob delist web2; bob setup y kill=3:01123; bob pull; bob setup`,
  "a rotation within one commit does not make its server lines new": `cluster 2
    alice setup --rotate-key; alice setup --drop-old-key; alice commit
    bob delist web1; bob setup y; alice setup y`,
  "deleting a line that was never committed is an edit of an old commit": `cluster 1
    bob setup root@web5; bob commit; bob push; alice setup; ci 0; alice delist web5; alice setup`,
  "a rotation lists the server whose join it finishes": `cluster 1
    bob list web5; bob setup root@web5 kill=3:33333; bob setup --rotate-key; bob commit; bob push; ci 0`,
  "a stale line does not undo the removal by a shallow clone": `cluster 2
    alice delist web1; alice commit; alice push; ci 0 shallow; bob setup --yes`,
  "committing an earlier join does not undo a removal": `cluster 1
    alice setup root@web5; bob setup --rotate-key; bob commit
    alice delist web5; alice commit; alice merge; ci 0; bob merge; ci 0`,
  "a run that reaches none of its servers fails": `cluster 1
    alice delist web1; down web1; alice remove k1 master.key; alice setup; alice list web1; alice setup`,
};

test.each(Object.entries(SCENARIOS))("%s", (_, scenario) => {
  if (failureOf(scenario) !== null) expect.fail(explain(scenario));
});
