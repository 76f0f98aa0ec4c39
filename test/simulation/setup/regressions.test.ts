/**
 * The shrunk scenarios in which the model has found a bug. `commands.ts` describes their notation.
 *
 * @module-tag ci
 */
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
  "a host whose join was interrupted before a rotation gets the current key": `cluster 1
    alice setup root@web4 kill=3:33333; alice setup --rotate-key; alice setup --drop-old-key
    alice list web4; alice delist web1; alice commit; alice push; ci 0`,
  "a removed server that is named again gets the current key": `cluster 2
    down web2; alice delist web2; alice setup --yes --rotate-key; alice setup --drop-old-key
    heal; alice setup --yes root@web2`,
  "two branches that record one join do not undo its removal": `cluster 1
    alice commit; bob list web5; bob setup y; alice setup; bob commit; bob merge
    bob delist web5; bob setup --yes; alice commit; alice merge; ci 0`,
  "a new server does not list a removed one whose return is pending": `cluster 3
    down web3; alice delist web3; alice commit; alice push; ci 0; bob remove k1 master.key; heal
    bob rebase; bob revert 0; bob setup y kill=4:33333; bob setup root@web4`,
  "a merged applied.json hides no revocation": `cluster 1
    alice add k2 master.key; alice setup --yes; alice commit; alice merge
    bob rebase; bob set 2; bob setup y; bob revert 1; bob setup --rotate-key`,
  "a server that returns forgets the servers that have left since": `cluster 3
    down web1; bob delist web3; bob commit; bob delist web1; bob setup --yes
    bob commit; bob revert 0; bob push; heal; ci 0`,
  "a conflict in applied.json does not remove a server that has joined again": `cluster 4
    alice delist web4; alice setup --yes; alice commit; alice push
    alice delist web1; alice setup --yes root@web4; bob setup; bob push; bob commit; bob merge; ci 0`,
  "a job removes a server whose line was restored between two commits": `cluster 2
    alice delist web1; alice setup y; alice list web1; alice commit; alice push; ci 0
    alice delist web1; alice commit; alice push; ci 0`,
  "a key that a killed run has not revoked can stay": `cluster 1
    bob remove k1 master.key; bob add k1 keys/team.key; bob setup --yes kill=1:33333; bob commit; bob merge
    alice rebase; alice add k1 master.key; alice commit; alice squash; ci 0`,
  "a pull does not undo the removal by a checkout that was missing the server's commit": `cluster 1
    alice list web5; alice commit; alice squash; ci 0; bob setup; bob delist web5; bob setup y; bob push; bob setup y`,
  "a join leaves no record for the next run to write": `cluster 1
    alice add k3 master.key; alice setup --yes kill=1:33333; alice remove k3 master.key; alice setup root@web4 twice`,
  "a line that was added again after a colleague's deletion brings the server back": `cluster 3
    alice delist web3; alice commit; alice squash; bob pull; bob list web3; bob setup --yes
    alice setup y; bob commit; bob setup --yes`,
  "a branch that never had a server's line does not undo its removal": `cluster 1
    bob list web5; bob commit; bob setup --yes; bob push; bob delist web5; bob setup y
    alice add k3 master.key; alice setup --yes; alice commit; alice squash; ci 0`,
  "a commit removes a server that was named to join again": `cluster 3
    bob delist web3; bob setup --yes; alice setup root@web3; alice commit
    alice delist web3; alice commit; alice merge; bob pull; bob setup`,
  "a rotation does not skip the move of a key that a killed run has begun": `cluster 1
    alice add k2 master.key; alice setup --yes; alice remove k2 master.key; alice add k2 keys/team.key
    alice setup --yes kill=1:33333; alice setup --drop-old-key`,
  "an upgrade from an old commit does not skip the removal of a server": `cluster 4
    release; stop web4; bob delist web1; bob commit; bob push
    alice add k3 master.key; alice commit; alice merge; ci 0; bob setup twice`,
  "removing the last server fails while it is down": `cluster 1
    alice setup --rotate-key; alice setup --drop-old-key; down web1; alice delist web1; alice setup y twice`,
  "a job adds a server whose line an uncommitted edit has deleted before it joined": `cluster 1
    bob list web5; bob commit; bob merge; bob delist web5; bob setup --yes; ci 0`,
  "a server that returns with its key lists those that have joined since": `cluster 1
    alice setup root@web2; bob setup; bob delist web2; bob commit; bob merge; ci 0 kill=5:33333; down web2
    bob setup root@web3 twice; bob commit; bob push; alice rebase theirs; alice commit; alice push; ci 0`,
  "reverting a removal together with applied.json adds the server": `cluster 2
    bob delist web1; bob commit; bob push; ci 0 shallow; alice commit; bob setup; bob commit; bob push
    alice pull; alice revert 0; alice merge; ci 0`,
  "deleting a line cancels a join that a killed job has begun": `cluster 1
    alice list web2; alice commit; alice push; ci 0 kill=4:13210; alice delist web2; alice setup; ci 0`,
  "a run that is killed during a colleague's removal does not repeat it later": `cluster 5
    alice delist web5; alice setup --yes kill=5:01122; alice commit; alice squash; bob pull
    bob setup --yes kill=1:03002; ci 0; alice setup root@web5; bob setup --yes`,
  "a checkout without servers cannot find a cluster that has moved": `cluster 1
    alice delist web1; alice commit; alice push; bob push; bob list web3; bob setup y
    alice remove k1 master.key; alice commit; alice squash; ci 0`,
  "a key stays revoked although an old checkout has reached only servers that missed that": `cluster 3
    down web2; bob remove k1 master.key; bob commit; bob merge; ci 0; wipe web3; bob revert 1; bob squash
    bob setup twice; down web1; alice setup --yes twice; ci 0`,
  "a rotation gives no key to a half-removed server whose return it does not apply": `cluster 2
    alice set 2; alice commit; alice squash; alice list web5; alice setup --yes; alice commit; alice squash
    bob rebase; bob revert 3; bob merge; ci 0 kill=4:30132; alice push; alice revert 1; alice setup --rotate-key`,
  "removing every listed server fails while the only member among them is down": `cluster 2
    alice delist web1; alice commit; alice merge; alice setup --yes root@web3; down web2; bob delist web2
    bob commit; bob push; ci 0`,
  "a new server does not list a half-removed one": `cluster 2
    ci 0; alice delist web2; alice setup --yes kill=3:33333; alice list web3; alice setup y`,
  "a wiped server does not list a half-removed one": `cluster 3
    alice delist web3; alice setup y kill=4:22003; alice commit; alice merge; wipe web1; bob pull
    bob setup y`,
  "a shallow clone of an old merge supersedes the newest commit": `cluster 1
    bob add k2 master.key; bob commit; bob merge; alice rebase; alice revert 3; alice push; alice commit
    alice push; ci 0; ci 2 shallow; ci 4`,
  "a killed restoration of a half-revoked key changes nothing when it is repeated": `cluster 1 no-git
    alice remove k1 master.key; alice setup y kill=2:21010; alice add k1 master.key
    alice setup y kill=1:03000 twice`,
  "a revert revokes a key although a server that is behind has its files": `cluster 3
    bob add k3 master.key; bob commit; bob merge; down web3; bob set 2; bob setup --yes; ci 0 twice
    alice rebase; alice remove k3 master.key; alice commit; alice setup --drop-old-key`,
  "committing an earlier removal does not restore a later line": `cluster 3
    bob delist web3; bob commit; bob squash; alice push; alice setup --yes; bob list web3; bob setup y
    bob commit partial; bob merge; bob delist web3; bob setup y; alice rebase; alice commit; alice push
    ci 0`,
  "reverting the record of a removal does not repeat it": `cluster 2
    alice delist web2; alice commit; alice merge; ci 0; bob setup; bob rebase; bob commit; alice commit
    alice merge; bob setup; bob commit; bob push; alice setup root@web2; bob revert 3; bob push; ci 0`,
  "a half-removed server that has missed a rotation does not block a join": `cluster 1
    bob setup root@web4; bob delist web4; bob commit; bob push; ci 0 kill=4:13220; bob list web3
    bob commit; bob squash; alice setup --rotate-key; ci 0`,
  "a run without an edit leaves the line of a half-removed server": `cluster 2 no-git
    alice delist web1; alice setup --yes kill=3:33333; alice rebase; alice setup twice`,
  "a revert of a rotation and of every server finds the cluster": `cluster 1
    alice setup --rotate-key; alice setup --drop-old-key; alice delist web1; alice list web5; alice commit
    alice squash; alice setup --yes; alice commit partial; alice revert 1; alice squash; ci 0`,
  "a checkout whose only server was wiped cannot find the others": `cluster 1 no-git
    bob setup root@web3; bob rebase; bob delist web1; wipe web1; bob setup`,
  "a new server gets a key that another file still has": `cluster 1
    alice add k2 master.key; alice commit; alice push; bob pull; bob list web2; alice add k2 keys/team.key
    alice commit; alice setup --yes; alice squash; bob remove k2 master.key; bob setup --yes; bob commit
    bob push; ci 0`,
  "deleting a key that a killed run may have applied revokes it": `cluster 1
    bob add k3 master.key; bob setup --yes kill=1:20201; bob remove k3 master.key; bob commit; bob merge
    ci 0; alice add k3 keys/team.key; alice commit; alice push; ci 0`,
  "an ancestor does not supersede a commit that a shallow clone has applied": `cluster 1
    bob add k3 keys/team.key; bob commit; bob squash; alice pull; alice revert 0; alice squash
    ci 0 shallow; bob setup --yes; ci 3`,
  "a line that two branches have added need not undo a removal": `cluster 1
    bob list web5; bob setup --yes; bob commit; bob delist web5; bob setup --yes; bob push
    alice list web5; alice commit; alice merge; ci 0`,
  "a commit restores a line that a checkout without it has removed": `cluster 1
    bob setup --rotate-key; alice list web4; alice commit; alice push; ci 0; bob setup; alice delist web4
    alice commit; alice setup; alice merge; alice commit; bob rebase; bob add k2 keys/team.key; bob commit
    bob merge; ci 0; alice add k2 keys/team.key; alice setup --yes; bob setup --yes`,
  "a killed run does not take a removed server for one that has joined again": `cluster 4
    alice delist web4; alice commit; alice setup y; alice squash; bob set 3; bob setup --yes kill=1:33333
    bob commit; bob push; alice setup root@web4; ci 0`,
  "servers that are about to leave keep the majority during a repair": `cluster 5
    down web3; down web1; bob setup --rotate-key; bob delist web2; bob delist web4; bob commit; bob push
    ci 0 twice`,
  "an import from a server that is behind revokes the keys that it discards": `cluster 2
    alice add k2 master.key; alice remove k1 master.key; alice setup --yes kill=3:10200; alice commit
    alice merge; down web1; bob pull; bob setup --import; bob setup --rotate-key twice`,
  "a pull does not restore a line that a colleague has committed and removed": `cluster 1
    bob setup root@web5; alice setup; alice commit; alice push; alice delist web5; alice setup --yes
    bob setup; bob pull ours; bob setup --yes`,
  "an old commit does not adopt a server that has joined again": `cluster 2
    bob delist web1; bob commit; bob setup y root@web1 twice; bob push; alice setup; alice pull
    alice setup y`,
  "a server that has missed --overwrite still knows its later commit": `cluster 3
    bob setup --rotate-key; bob commit; bob setup --yes; down web3; alice setup --overwrite; ci 0 twice`,
  "a new line adds a server that a colleague has added and removed meanwhile": `cluster 1
    bob list web4; bob setup --yes; bob delist web4; bob commit; bob push; ci 0; alice list web4
    alice commit; alice push; ci 0`,
  "a late commit of a join does not undo a removal from another branch": `cluster 1
    bob setup root@web5; alice list web5; alice commit; alice push; ci 0; alice revert 0; alice merge
    alice setup y; bob commit; bob merge; ci 0`,
  "the withdrawal of a line that no server has used converges at once": `cluster 1
    bob list web4; bob commit; bob delist web4; bob setup --overwrite kill=2:01303 twice`,
  "an old commit does not revoke a key that a later import has brought back": `cluster 1
    bob add k3 keys/team.key; bob commit; bob push; ci 0; bob remove k3 keys/team.key; bob commit
    bob push; alice setup --import; alice commit; alice squash; ci 0; bob setup --rotate-key`,
  "a commit removes the server that a late run of its ancestor has added again": `cluster 1
    bob list web4; bob setup y; bob commit; alice setup; alice commit; bob revert 2; bob push
    bob setup --yes; alice squash; alice commit; bob push; alice revert 1; alice push; bob setup --yes
    ci 0`,
  "an interrupted join does not bring back a server that has been removed since": `cluster 2
    alice list web4; alice setup root@web4 kill=5:20120; bob delist web1; bob commit; bob push; ci 0
    alice commit; alice push; ci 0`,
  "a restored key is also added to another file": `cluster 1
    bob remove k1 master.key; bob commit; bob push; ci 0; alice add k1 keys/team.key; alice commit
    bob add k1 master.key; bob setup y --overwrite kill=1:33333; bob commit; bob push; alice rebase
    alice setup y`,
  "a restoration misses the server on which its revocation was killed": `cluster 3
    bob remove k1 master.key; bob commit; bob setup --yes kill=3:02300; down web1; bob add k1 master.key
    bob setup --yes twice`,
  "a pull that keeps the own applied.json does not add a removed server": `cluster 1
    bob setup root@web5; alice setup; alice commit; alice push; bob delist web5; bob setup y
    bob pull ours; bob setup --yes`,
  "an uncommitted line with a colleague's applied.json adds its server again": `cluster 1
    alice setup root@web3; bob setup; bob delist web3; bob setup y; bob commit; bob merge
    alice rebase theirs; alice setup --yes`,
  "a server that joins by name stays, although its line was deleted before": `cluster 2
    bob delist web1; bob commit; bob setup y; bob revert 2; bob merge; alice rebase; alice delist web1
    alice setup root@web1; alice setup --yes`,
  "a revert restores no key through the applied.json of a killed run": `cluster 1
    bob add k3 master.key; bob commit; bob merge; ci 0; alice rebase; alice remove k3 master.key
    alice setup y; alice commit; alice add k1 keys/team.key; alice setup --yes kill=1:33333; alice commit
    alice merge; alice revert 2; alice push; ci 0`,
  "a job finishes the join of a named host that a server of its commit already lists": `cluster 1
    alice add k2 master.key; alice setup --yes; alice commit; alice merge; alice list web5; alice commit
    alice revert 2; alice squash; alice setup y root@web4 kill=9:00000; ci 0`,
  ...Object.fromEntries(
    ["merge; ci 0", "merge ours; ci 0", "merge ours; ci 0 shallow", "squash; ci 0"].map((ending) => [
      `a branch that has adopted a server does not undo its removal: ${ending}`,
      `cluster 1; bob list web2; bob setup y; alice setup root@web3
      bob delist web2; bob setup --yes; bob commit; bob merge; alice commit; alice ${ending}`,
    ]),
  ),
};

test.each(Object.entries(SCENARIOS))("%s", (_, scenario) => {
  if (failureOf(scenario) !== null) expect.fail(explain(scenario));
});
