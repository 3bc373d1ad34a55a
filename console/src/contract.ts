// What nodes and routers tell the console. The documents are made in src/Flotilla.Server/Console.
//
// GET /console/events is a stream of server-sent events; each event's name is a key of `Sections`, its data the JSON of that
// type. A section is sent at the start of the stream and again, at most once a second, when it has changed.

import type { Item, Named } from "./values";

/** The sections of the event stream. */
export interface Sections {
    hello: Hello;
    cluster: Cluster;
    ring: Ring;
    replicas: Replica[];
    numbers: Numbers;
    past: Past;
    timeline: Incident[];
}

/** Sent first. */
export interface Hello {
    /** The node or router that answers. */
    node: string;
    isRouter: boolean;
    clusterId: string;
    release: string;
    /** How to call the command line there: "flotilla". */
    program: string;
    /** HTTP addresses of all nodes and routers known when the page was loaded, this one's first: "HOST:PORT". */
    addresses: string[];
    /** Why the console can't change the cluster, in words; null where it may act. */
    readOnly: string | null;
    /** The authenticated user; null if authentication is disabled. */
    user: string | null;
    /** Where the lab of `flotilla dev` answers, "HOST:PORT"; null elsewhere. */
    lab: string | null;
    /** What the lab wants to see; null if it asks for nothing, or if the user may not use it. */
    labKey: string | null;
}

export type Level = "good" | "warning" | "bad";

export interface Cluster {
    /** One sentence, computed from each shard's voters, in-sync set and mode. */
    health: { level: Level; sentence: string };
    /** Problems and their remedies, the worst first. `command` is a command line that fixes the problem, if there is one. */
    warnings: {
        level: Level;
        text: string;
        command: string | null;
        /** A read-only diagnostic command, which is shown first because `command` can't be undone. */
        check: string | null;
        /** Decide by the kind, because `text` may be reworded. Nodes before release 1.10.0 send none. */
        kind: string | null;
        /** The node or router that has the problem, if it is about exactly one. */
        node: string | null;
        /** The shard that has the problem, if it is about exactly one. */
        shard: number | null;
    }[];
    nodes: Node[];
    shards: Shard[];
    /** Slot moves in progress. */
    moves: Move[];
    /** Null if no node has a zone, and none is being removed. */
    placement: Placement | null;
    /** `GET /quotas` lists some. */
    hasQuotas: boolean;
    /** Null if the node can't tell. Its time, in milliseconds since 1970, and its size are null if none is recorded. */
    lastBackup: { time: number | null; bytes: number | null } | null;
}

/** Where the replicas are going. The obstacles are among the warnings too. */
export interface Placement {
    paused: boolean;
    /** How many more nodes may fail, whichever they are; and whether a whole zone may. */
    survivesNodes: number;
    survivesZone: boolean;
    /** The loss that all shards would survive, in words. */
    survives: string;
    /** The copies under way, and those that follow. */
    next: string[];
    obstacles: string[];
}

export interface Node {
    id: string;
    zone: string | null;
    http: string | null;
    /** Where other nodes reach it, which `flotilla add-node` needs. */
    rpc?: string | null;
    alive: boolean;
    release: string | null;
    /** Milliseconds since 1970; null without TLS, and until the node has reported. */
    certificateExpires: number | null;
    /** Shards that it leads, and has a replica of. */
    leads: number;
    replicas: number;
}

export interface Shard {
    shard: number;
    state: "joining" | "active" | "leaving" | "retired";
    mode: Mode;
    /** A register epoch runs (modes quorum and async): any voter serves. */
    isOpen: boolean;
    leader: string | null;
    term: number;
    voters: string[];
    learners: string[];
    inSync: string[];
    slots: number;
    /** How many more nodes may fail before the shard takes no writes; -1: it takes none now. */
    spare: number;
    transfers: Transfer[];
}

/** Records that a shard's leader is sending. */
export interface Transfer {
    /** "node n4" for a replica, "shard 5" for slots. */
    to: string;
    bytes: number;
    bytesTotal: number;
    bytesPerSecond: number;
    /** Null while the transfer is stalled. */
    secondsLeft: number | null;
}

export type Mode = "raft" | "sync" | "chain" | "quorum" | "async";

export interface Move {
    from: number;
    to: number;
    /** offering, comparing, staging, catching-up, prepared, frozen, ending. */
    stage: string;
    slots: number;
    records: number;
    /** 0 if not known yet. */
    recordsTotal: number;
    /** Milliseconds since 1970; 0 if not known. */
    began: number;
}

/** The 16384 slots lie in order around the ring. */
export interface Ring {
    /** 1: the scattered ring of clusters begun with release 1.0; 2: arcs. */
    version: number;
    shards: {
        shard: number;
        /** Owned slots as inclusive ranges, flat: first, last, first, last, … */
        ranges: number[];
        /** The slots at which its virtual nodes stand. */
        virtualNodes: number[];
    }[];
}

/** One replica on one node. */
export interface Replica {
    shard: number;
    node: string;
    role: "leader" | "follower" | "candidate" | "learner" | "removed";
    term: number;
    commit: number;
    applied: number;
    lastLog: number;
    snapshot: number;
    keys: number;
    bytes: number;
    /** Calls a second that this node's clients made to the shard, over the last seconds. */
    reads: number;
    writes: number;
    /** The shard's Redis databases with records: the numbered ones and the largest others. */
    databases: { name: string; keys: number; bytes: number }[];
    /** Transactions of several shards. A replica counts while it leads. */
    transactions: {
        committed: number;
        conflicts: number;
        open: number;
        oldestMs: number | null;
        waitsFor: number | null;
    } | null;
}

/** One second of the whole cluster. */
export interface Numbers {
    /** Milliseconds since 1970. */
    time: number;
    total: Sample;
    /** By node id; a node that has not answered lately is missing. */
    nodes: Record<string, Sample>;
    /** How many nodes the totals of memory and disk include. A node that reports late counts with its last sizes. */
    nodesInTotal: number;
}

export interface Sample {
    /** Calls that this node's replicas answered a second. */
    reads: number;
    writes: number;
    /** Calls a second that failed for want of the cluster, not of the client. */
    errors: number;
    /** Calls a second that the load kept from an answer: refused, timed out, or waiting, once for each second. */
    excess: number;
    /** Microseconds from a call's arrival to its answer; 0 if there was none. */
    readP50: number;
    readP99: number;
    writeP50: number;
    writeP99: number;
    /** Longest sync of the log in this second, microseconds. */
    sync: number;
    /** CPU load in percent, of the node and of its whole machine; in `total` the highest. */
    load: number;
    machineLoad: number;
    /** Client requests in flight, and bytes that are queued for other nodes. */
    underWay: number;
    queuedBytes: number;
    /** Records and their bytes held by the node; in `total`: of the cluster, each counted once, null while a shard is silent. */
    keys: number | null;
    bytes: number | null;
    /** Bytes of the process in RAM, as `ps` shows them; 0 from a node of a release before 1.8.0. */
    memoryResident: number;
    /** What its data takes of them, with the cache and without garbage. */
    memoryUsed: number;
    /** The limit for working memory, which excludes the cache and the unwritten changes. */
    memoryBudget: number;
    /** Bytes of all files in the data directory, and free bytes of its disk; in `total`: of the fullest disk. */
    diskUsed: number;
    diskFree: number;
    memoryCache: number;
    unwritten: number;
    recordsOnDisk: number;
    room: number;
    cacheHits: number;
    cacheMisses: number;
    /** Null in `total`, and for routers and releases before 1.9.0. */
    accounts: MemoryAccounts | null;
}

/** How many bytes each part of a node may take now. They add up to `total`. */
export interface MemoryAccounts {
    program: number;
    rocksDb: number;
    heap: number;
    cache: number;
    free: number;
    total: number;
}

/** The last hour, oldest first; each value belongs to `step` milliseconds. A node's gap is null. */
export interface Past {
    /** When the first value begins. */
    from: number;
    step: number;
    total: Series;
    nodes: Record<string, Series>;
}

export type Series = { [K in Exclude<keyof Sample, "accounts">]: (number | null)[] };

/** Something that happened. The section has all of the last hour, oldest first. */
export interface Incident {
    /** The same on every node that tells of it. */
    id: string;
    time: number;
    kind: "leader" | "node-down" | "node-up" | "mode" | "move" | "shard" | "member" | "scale" | "pause";
    level: Level;
    /** One sentence. */
    text: string;
    shard: number | null;
    node: string | null;
    /** Time without writes in the shard, milliseconds; null if there was none or it is not known. */
    pause: number | null;
}

// Questions that the page asks with GET, by query.

/** GET /console/key?key=… : where a key lives. */
export interface KeyLocation {
    key: string;
    /** The part of the key that decides: what stands in the first {…}, or all of it. */
    hashed: string;
    slot: number;
    shard: number | null;
    leader: string | null;
    replicas: string[];
}

/** GET /console/keys?prefix=…&type=…&flat&cursor=… : a page of one level of the data browser's tree. */
export interface KeyTreePage {
    /** The records whose keys have no separator after the prefix. */
    items: Item[];
    /** The other keys, by their beginning up to that separator. `keys` is a lower bound unless it is exact. */
    groups: (Named & { keys: number; isExact: boolean })[];
    /** How many keys the node has examined for this page. */
    searched: number;
    /** The user may read only some of the keys under the prefix. */
    isRestricted: boolean;
    /** Missing on the last page. A page can be empty without being the last. */
    cursor?: string;
}

/** GET /console/preview?add=1 | remove=3 : what a change of shards would move. */
export interface Preview {
    /** One sentence: how much moves, and whether it fits. */
    sentence: string;
    fits: boolean;
    slots: number;
    records: number;
    bytes: number;
    moves: { from: number; to: number; slots: number; records: number; bytes: number }[];
    /** The command line that does it. */
    command: string;
}

/** GET /console/modes : the five modes, and what to expect of each in this cluster as it is. */
export interface ModeChoice {
    mode: Mode;
    cap: "CP" | "AP";
    promise: string;
    risk: string;
    /** What to expect here, in words: latency in round trips and syncs, and which failures writes survive. */
    expect: string;
    /** What it refuses, delays or may lose now, a sentence for each; empty if clients notice nothing. */
    now: string[];
    /** Any shard has it now. */
    isCurrent: boolean;
    command: string;
}

// The lab of `flotilla dev`, at the address `hello.lab`: GET /lab/events is a stream whose only section is `lab`;
// POST /lab/kill|pause|resume|restart|cut|heal?node=n2 (or ?zone=a) and POST /lab/clients?count=4 act (0 stops the clients).

export interface Lab {
    nodes: { id: string; zone?: string; state: "running" | "paused" | "dead" | "starting" | "cut-off" }[];
    clients: {
        count: number;
        /** Increments answered with success, those whose outcome is not known yet, and what the counters say. */
        acknowledged: number;
        unclear: number;
        counted: number | null;
        /** Longest time without an acknowledged increment since the clients began, and since the last action; milliseconds. */
        longestPause: number;
        lastPause: number;
        /** Why an increment was refused last, in words. */
        problem?: string | null;
    };
}
