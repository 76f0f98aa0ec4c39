/** The reason codes with which a server rejects a record, or a version that its records do not permit. */

/** The codes of a deployment or a deletion that another key's approval would make acceptable. */
export const APPROVAL_REASONS = [
  "approval_required",
  "approval_same_key",
  "approval_mismatch",
  "approval_expired",
] as const;
export type ApprovalReason = (typeof APPROVAL_REASONS)[number];
export type PolicyReason = ApprovalReason | "record_missing" | "wrong_environment";
/** The codes of a version that a deletion or an expiry has ended. */
export const REMOVAL_REASONS = ["path_deleted", "path_expired"] as const;
export type RecordReason =
  PolicyReason | "bad_record" | "delete_not_allowed" | (typeof REMOVAL_REASONS)[number];

export function needsApproval(reason: string): boolean {
  return (APPROVAL_REASONS as readonly string[]).includes(reason);
}

export function isPolicyReason(reason: string): reason is PolicyReason {
  return needsApproval(reason) || reason === "record_missing" || reason === "wrong_environment";
}
