/**
 * What others see of a server of 0.6.12: the few members of its status page, no feature, and its end at an image with a name that
 * is not UTF-8, which is told by the refusal of the disk. Everything else it does as ours do.
 *
 * The real one ends because it cannot encode such a name as the hint of a block request.
 */
import type { Features } from "../../kernel/features/feature.ts";
import { NEWEST } from "../../kernel/page.ts";
import type { DiskRequest } from "../../kernel/storage/request.ts";
import type { Json } from "../../kernel/status.ts";

const MEMBERS = ["machine_id", "hostname", "version", "process", "threads", "metrics"];

export function asOldPage(page: Json): Json {
  return Object.fromEntries(Object.entries(page as object).filter(([name]) => MEMBERS.includes(name)));
}

/** A server without short listings stands for the releases before them, which have no page of single paths either. */
export function lacksPage({ features }: { readonly features: Features }, path: string): boolean {
  return path.startsWith(`${NEWEST}?`) && !features.includes("short-listings");
}

/** 0.6.12 asks no peer about names that are not UTF-8: the disk refuses them here, which stands for its crash. */
export function asOldServer(request: DiskRequest): DiskRequest {
  return request.kind === "prepare_stage" ? { ...request, textOnly: true } : request;
}
