// When a record expires, by the clock of the cluster.
import { type Answer, send } from "./calls";
import { plural } from "./format";
import { encoded, rawOf } from "./keys";
import { nodeTime, useKnown } from "./store";
import type { Item, Named } from "./values";

/** Reads a record with its expiry, which only listings tell. The body is null if there is no such record. */
export async function readRecord(key: Named, isBare: boolean): Promise<Answer<Item | null>> {
    const list = (query: string) =>
        send<{ items?: Item[] }>({ method: "GET", path: `/kv?${query}=${encoded(rawOf(key))}` });

    // The modes without a log can't read by `keys`. A prefix needs all shards, so it is the second choice.
    const byKey = isBare ? null : await list("keys");
    const answer = byKey && byKey.status !== 409 ? byKey : await list("limit=1&prefix");
    return { ...answer, body: answer.body.items?.find(item => rawOf(item) === rawOf(key)) ?? null };
}

/** The time to live that keeps an expiry: 0 for none, and null if it has passed. */
export function secondsUntil(expiresAtMs: number | null | undefined): number | null {
    const left = Math.floor((expiresAtMs ?? 0) - nodeTime());
    return !expiresAtMs ? 0 : left > 0 ? left / 1000 : null;
}

const units = [
    ["day", 86_400],
    ["hour", 3600],
    ["minute", 60],
] as const;

/** "in 3 hours", anew each second. */
export function Expiry({ at }: { at: Item["expiresAtMs"] }) {
    useKnown("numbers");
    const left = secondsUntil(at);
    if (!at || left === null) {
        return <>{at === null ? "not read yet" : at ? "has expired" : "never"}</>;
    }

    const [unit, seconds] = units.find(([, length]) => left >= 2 * length) ?? ["second", 1];
    return <>in {plural(Math.round(left / seconds), unit)}</>;
}
