// Reads the rates from RATES_FEED, which is a URL or a file, checks them, and deploys them to every server.
import { readFile } from "node:fs/promises";
import { connect } from "ciruela";

const PATH = "/rates/current";
/** A larger move since the last deployment is more likely a fault of the feed than of the market. */
const CHANGE_PERCENT_MAX = Number(process.env.CHANGE_PERCENT_MAX ?? 20);

async function readFeed(source) {
  if (source === undefined) throw new Error("RATES_FEED is not set");
  if (!/^https?:/.test(source)) return JSON.parse(await readFile(source, "utf8"));
  const response = await fetch(source, { signal: AbortSignal.timeout(30_000) }).catch((error) => {
    throw new Error(`the feed did not respond: ${(error.cause ?? error).message}`);
  });
  if (!response.ok) throw new Error(`the feed returned status ${response.status}`);
  return response.json();
}

/** Returns null before the first deployment. */
async function readDeployed(cluster) {
  try {
    return JSON.parse(await cluster.read(PATH, "rates.json"));
  } catch (error) {
    if (error.code === "nothing_there") return null;
    throw error;
  }
}

function checkRates({ date, rates }, deployed) {
  if (!/^\d{4}-\d\d-\d\d$/.test(date)) throw new Error("the feed has no date");
  if (Object.keys(rates ?? {}).length === 0) throw new Error("the feed has no rates");
  for (const currency of Object.keys({ ...deployed?.rates, ...rates })) {
    const [old, rate] = [deployed?.rates[currency], rates[currency]];
    if (typeof rate !== "number" || rate <= 0) throw new Error(`the feed has no valid rate for ${currency}`);
    if (old !== undefined && Math.abs(rate / old - 1) * 100 > CHANGE_PERCENT_MAX)
      throw new Error(`${currency} moved from ${old} to ${rate}, which is more than ${CHANGE_PERCENT_MAX}%`);
  }
}

async function pushRates(cluster) {
  const [feed, deployed] = [await readFeed(process.env.RATES_FEED), await readDeployed(cluster)];
  if (deployed !== null && feed.date <= deployed.date)
    return `The rates of ${deployed.date} are already deployed.`;
  checkRates(feed, deployed);
  const files = { "rates.json": JSON.stringify(feed) };
  const { servers } = await cluster.deploy(PATH, { files }, { message: `Rates of ${feed.date}` });
  return `Deployed the rates of ${feed.date} to ${servers.length} servers.`;
}

const cluster = await connect({
  project: "ciruela.yaml",
  key: process.env.DEPLOY_KEY,
  onWarning: ({ message }) => console.warn(message),
});
try {
  console.log(await pushRates(cluster));
} catch (error) {
  console.error(`Cannot push the rates: ${error.message}`);
  process.exitCode = 1;
} finally {
  await cluster.close();
}
