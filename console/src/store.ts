// What the page knows: the last document of each section of the stream, and the last hour.

import { useEffect, useState } from "preact/hooks";
import type { Lab, Numbers, Past, Replica, Sample, Sections } from "./contract";
import { hour } from "./format";

/** How the page is connected, in words. */
export interface Link {
    state: "connecting" | "live" | "lost";
    words: string;
}

interface Known extends Sections {
    link: Link;
    lab: Lab;
    /** The page waits for a token. `reason`: why the last one was not accepted. */
    question: { reason: string | null };
    /** Why a node refuses this page, whoever the user is. */
    refusal: string;
}

const known: Partial<Known> = { link: { state: "connecting", words: "Connecting" } };
const readers = new Map<keyof Known, Set<() => void>>();

/** Each second of the last hour, oldest first. Changed in place: read it when `numbers` has changed. */
export let history: Numbers[] = [];

let clockAhead = Date.now() - performance.now();

/** The time at the node, in milliseconds since 1970. Records expire by it, and the browser's clock may be wrong. */
export const nodeTime = (): number => performance.now() + clockAhead;

/** Draws the component anew whenever the section changes. */
export function useKnown<K extends keyof Known>(section: K): Known[K] | undefined {
    const [, redraw] = useState(0);
    const drawn = known[section];
    useEffect(() => {
        const reader = () => redraw(n => n + 1);
        const all = readers.get(section) ?? new Set();
        readers.set(section, all.add(reader));
        if (known[section] !== drawn) {
            reader(); // It came between the drawing and now.
        }

        return () => void all.delete(reader);
    }, [section]);
    return drawn;
}

export const current = <K extends keyof Known>(section: K): Known[K] | undefined => known[section];

export function learn<K extends keyof Known>(section: K, value: Known[K]): void {
    if (section === "past") {
        remember(value as Past);
    } else if (section === "numbers") {
        const now = value as Numbers;
        clockAhead = now.time - performance.now();
        history.push(now);
        while (history[0] && history[0].time < now.time - hour) {
            history.shift();
        }
    } else if (section === "replicas") {
        note(value as Replica[]);
    }

    known[section] = value;
    tell(section);
}

function tell(section: keyof Known): void {
    for (const reader of readers.get(section) ?? []) {
        reader();
    }
}

/** Forgets what the user has seen, but for how the page is connected. */
export function forget(): void {
    history = [];
    commits = [];
    for (const section of (Object.keys(known) as (keyof Known)[]).filter(section => section !== "link")) {
        delete known[section];
        tell(section);
    }
}

/**
 * Why the page may not send this, in words; null if it may. With authentication, nodes authorize each record by its key.
 */
export function useObstacle(path = ""): string | null {
    const hello = useKnown("hello");
    return hello?.user && /^\/(kv|queues)/.test(path) ? null : (hello?.readOnly ?? null);
}

/** The newest committed entry of each shard, at the times at which it was heard. */
let commits: { heard: number; newest: Map<number, number> }[] = [];
const settled = 2000;

function note(replicas: Replica[]): void {
    const newest = new Map<number, number>();
    for (const { shard, commit } of replicas) {
        newest.set(shard, Math.max(commit, newest.get(shard) ?? 0));
    }

    const now = performance.now();
    const old = commits.findLastIndex(commit => commit.heard < now - settled);
    commits = [...commits.slice(Math.max(0, old)), { heard: now, newest }];
}

/**
 * How many entries a replica lacks. Nodes report at moments of their own, up to a second apart, so what counts is what
 * was committed two seconds ago.
 */
export function lagOf(replica: Replica): number {
    const then = commits.findLast(commit => commit.heard < performance.now() - settled);
    return Math.max(0, (then?.newest.get(replica.shard) ?? 0) - replica.applied);
}

/** A node's past replaces what this page saw itself, but for what is older. */
function remember(past: Past): void {
    const at = (series: Past["total"], i: number) =>
        Object.fromEntries(Object.entries(series).map(([name, values]) => [name, values[i]])) as unknown as Sample;
    const length = past.total.reads.length;
    const fresh: Numbers[] = [];
    for (let i = 0; i < length; i++) {
        const nodes = Object.entries(past.nodes).filter(([, series]) => series.reads[i] != null);
        fresh.push({
            time: past.from + i * past.step,
            total: at(past.total, i),
            nodes: Object.fromEntries(nodes.map(([id, series]) => [id, at(series, i)])),
            nodesInTotal: nodes.length,
        });
    }

    history = [...history.filter(moment => moment.time < past.from), ...fresh];
}
