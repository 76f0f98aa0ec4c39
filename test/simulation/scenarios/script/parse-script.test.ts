/** Tests parsing and printing of simulator scripts. */
import * as fc from "fast-check";
import { expect, test } from "vitest";
import { arbitraryScript } from "../../../../sim/scenarios/fast-check/script-arbitrary.ts";
import { generateScript } from "../../../../sim/scenarios/generators/generate-scenario.ts";
import { parseScript } from "../../../../sim/scenarios/script/parse-script.ts";
import { actionOfVerb, printScript } from "../../../../sim/scenarios/script/script.ts";

const EXAMPLE = `seed 42
cluster 3 levels=1 append=no disk=weak
link n1>n2 loss=10/100 dup=1/100 delay=5ms..40ms
rate n1 up=1000 down=0
at 1500ms upload c1 /site/current #7 files=5 to n1 n2
at 1501ms upload c2 /site/current #8 files=5 bytes=7 mode=append skew=-1ms to n1
at 2s cut n1 n2
at 2s cut n1>*
at 3s heal
at 3500us heal n1>n2
at 4s crash n2 disk=weak
at 5s pause n1
at 6s start n2
at 7s join n4 peers=n1,n2
at 8s clock n1 step=+5s drift=-100
at 9s fail n1 sync io count=2
at 10s slow n1 factor=7
link *>n2 corrupt=2/100 mtu=600
at 11s upload c3 /site/current #1 files=3 clock=frozen key=stranger to n1
at 11s crash n3 disk=n1
at 11s save n3
at 12s crash n3 disk=old
at 12s leave n3
at 13s join n5 peers=n1 machine=n1
at 13s peers n1 peers=n2
at 14s reset n1 *
at 14s halve n1 n2
at 15s stall n1 for=2s
at 15s rot n1 images nth=3
at 15s edit n1 indexes nth=0
at 16s remove n1 /site/current
at 17s betray n2 how=blocks,slow,equivocate
link n1>n2 loss=1/100 burst=300ms tail=1/50 long=3s
at 18s flap n1 * every=300ms for=5s
at 18s split n1,n2 n3
at 19s crash * disk=kept
at 20s start *
at 20s start n1 machine=n9
at 21s hang n1 sync for=3s
config n3 append=yes levels=2 keys=second
config n2 keys=
config n4 clean=no
config n5 clean=2,0,500ms,list
config n6 old=yes folds=yes
at 21s crash n1 images=old
at 21s crash n1 indexes=empty
at 21s upload c4 /site/current #1 files=3 confirm=all to n1
at 21s upload c5 /site/current #1 files=3 confirm=2 look=yes cache=yes to n1
at 21s read c6 /site/current from n1 n2
at 21s read c6 /site/current file=sub1/two%20words1 signed=yes others=no deadline=5s from n1
at 21s read c6 /site/current list=yes from n1
at 21s read c6 /site/current servers=yes from n1
at 21s reload n1 directory=no append=yes levels=2 clean=2,0,500ms
at 21s reload n2 directory=yes clean=no
at 21s keys n1 second=no
at 21s keys n1 known=22s
at 21s keys n1 known=retired
at 21s keys * second=yes
at 21s put n1 images /site/a
at 21s look n1
at 21s speak n1 from=2
secure * closed keys=K1
at 21s secure n1 mixed keys=K2,K1
at 21s secure n2 open
at 21s deceive n1 for=5s
at 21s applied n1 generation=2 forked=yes
at 21s reload n1 broken=yes
at 21s space n1 indexes free=10
run until 60s
at 22s keep n1 /site/a,/site/b
at 22s keep * none
at 22s keep n2 broken
at 22s when n1 committing crash n1 disk=weak
at 22s when n1 committing nth=2 call=sync:3 +5ms rot n2 images nth=3
at 22s when n2 running call=*:30 fail n2 rename no_space count=1
`;

test("a simulator script that uses every command is unchanged after it is parsed and printed", () => {
  const parsed = parseScript(EXAMPLE);
  expect(parsed).toMatchObject({ ok: true });
  expect(parsed.ok && printScript(parsed.script)).toBe(EXAMPLE);
  const cleaned = "seed 1\ncluster 2 levels=2 append=no disk=weak core=n1 clean=1,100,20s turn=1ms\n";
  const rules = parseScript(cleaned);
  expect(rules.ok && printScript(rules.script)).toBe(cleaned);
});

test("the `cluster` line of a simulator script can override a kernel limit such as gossipFanout", () => {
  const text = "seed 1\ncluster 2 levels=1 append=no disk=weak gossipFanout=2 scrubEveryMs=5000\n";
  const parsed = parseScript(text);
  expect(parsed.ok && parsed.script.cluster.limits).toEqual({ gossipFanout: 2, scrubEveryMs: 5_000 });
  expect(parsed.ok && printScript(parsed.script)).toBe(text);
  expect(parseScript("cluster 2 gossipFan=2")).toMatchObject({ ok: false, line: 1 });
});

test("printing and then parsing a script returns the same script", async () => {
  await fc.assert(
    fc.property(arbitraryScript(), (script) => {
      expect(parseScript(printScript(script))).toEqual({ ok: true, script });
    }),
    { numRuns: 1_000 },
  );
  for (let seed = 0; seed < 500; seed++) {
    const script = generateScript(seed);
    expect(parseScript(printScript(script))).toEqual({ ok: true, script });
  }
});

test("the parser never throws on random words, and any script that it accepts round-trips", async () => {
  const word = fc.constantFrom(
    "at",
    "1s",
    "cut",
    "n1",
    "n2",
    "heal",
    "link",
    "*>*",
    "loss=1/2",
    "x",
    "to",
    "upload",
  );
  await fc.assert(
    fc.property(fc.array(fc.array(word).map((words) => words.join(" "))), (lines) => {
      const parsed = parseScript(lines.join("\n"));
      if (parsed.ok) expect(parseScript(printScript(parsed.script))).toEqual(parsed);
    }),
  );
});

test.each([
  ["crush n1", "crush is not a verb: did you mean crash?"],
  ["carsh n1", "carsh is not a verb: did you mean crash?"],
  ["> heal", "> is not a verb: the command `verbs` lists them"],
  ["at 5 crash n1", "5 is not a time like 5ms or 2s"],
  ["cut n1", "a second host is missing"],
  ["crash n1 disk=lost", "lost is not one of weak, ordered, kept, empty, old"],
  ["crash n1 now", "unexpected now"],
  ["upload c1 site #1 to n1", "site is not a path like /site/current"],
  ["upload c1 /site/x #1 files=2", "`to` is missing"],
  ["link n1>n2 loss=3/2", "3 is not a whole number from 0 to 2"],
  ["link n1>n2 delay=9ms..2ms", "9ms..2ms ends before it begins"],
  ["cluster 0", "0 is not a whole number from 1 to 10000"],
  ["cluster 3 turn=2s", "turn=2s is not from 1us to 1s"],
  ["join n4", "peers= is missing"],
  ["slow n1", "factor= is missing"],
  [
    "when n1 sleeping crash n1",
    "sleeping is not one of down, recovering, connecting, reconciling, promising, indexing, preparing, fetching, committing, cleaning, removing, collecting, serving, idle, running, hooking, held, resetting, scrubbing, resolving, undoing",
  ],
  ["when n1 committing call=sync:x crash n1", "x is not a whole number from 1 to 1000000"],
  ["when n1 idle when n1 idle crash n1", "when is not a verb: the command `verbs` lists them"],
  ["when n1 idle config n1 append=yes", "config is not a verb: the command `verbs` lists them"],
  ["at 1s config n1 append=yes", "config cannot have a time: it applies from the start"],
  ["flap n1 n2 every=1us for=1s", "1us is below 1000us"],
  ["crash n1 images=weak", "weak applies to all disks, so use it with disk="],
  ["crash n1 images=old disk=old", "crash takes only one of disk=, images= and indexes="],
  ["crash disk=kept", "a host is missing"],
  ["constructor n1", "constructor is not a verb: the command `verbs` lists them"],
  ["keys n1 second=gone", "gone is not one of yes, no, retired"],
  ["put n1 indexes /site/a", "a path is valid only with `images`"],
  ["secure n1 closed", "mixed and closed require keys, and open takes none"],
  ["secure n1 mixed keys=K1,X", "X is not a key like K1"],
  ["run 5s", "`until` and a time are missing"],
  ["cluster 3 hook-timeout=2s", "hook-timeout requires check or after"],
  ["cluster 3 check=never", "never is not one of yes"],
])("reports the line number and reason for an invalid line: %s", (line, what) => {
  expect(parseScript(`// first\nseed 1\n\n${line}\n`)).toEqual({ ok: false, line: 4, what });
});

test("ignores the banner lines that npm prints before a script", () => {
  expect(parseScript("\n> ciruela@1.0.0 sim\n> tsx sim/start.ts shrink\n\nseed 2\n")).toEqual(
    parseScript("seed 2"),
  );
});

test("generateScript is deterministic for each seed, and uses every script command within 1,000 seeds", () => {
  expect(generateScript(5)).toEqual(generateScript(5));
  expect(generateScript(5)).not.toEqual(generateScript(6));
  const kinds = new Set<string>();
  for (let seed = 0; seed < 1_000; seed++)
    for (const { verb } of generateScript(seed).lines) kinds.add(verb.kind).add(actionOfVerb(verb).kind);
  const all =
    "applied approve betray change clock command config crash cut deceive delete deploy disable dns edit fail flap freeze halve hang heal join keep keys leave link litter lock look lose mount names outage pause peers put rate read";
  expect([...kinds].toSorted((a, b) => (a < b ? -1 : 1))).toEqual([
    ...all.split(" "),
    ..."record reload remove reset restart resume rot run save secure slow space speak split stall start starve stop systemctl touch unmount upload voters watch when".split(
      " ",
    ),
  ]);
});
