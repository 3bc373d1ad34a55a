// The numbers of the whole cluster, on the overview.
import type { ComponentChildren } from "preact";
import type { Cluster, Level, Numbers, Sample } from "./contract";
import { bytes, compact, count, day, hour, latency, percent, span } from "./format";
import { Meter, Spark } from "./parts";
import { history, nodeTime } from "./store";
import { dataBesideCache } from "./views/memory";

export function Tiles({ numbers, cluster }: { numbers: Numbers; cluster: Cluster }) {
    const { total, nodesInTotal } = numbers;
    const isPartial = nodesInTotal < cluster.nodes.length;
    const scope = isPartial ? `on ${nodesInTotal} of ${cluster.nodes.length} nodes` : "on all nodes";
    const recent = (value: (sample: Sample) => number) => history.slice(-120).map(moment => value(moment.total));
    return (
        <section class="tiles" aria-label="Cluster metrics">
            <Tile
                name="Requests per second"
                value={compact(total.reads + total.writes)}
                values={recent(s => s.reads + s.writes)}>
                reads:&nbsp;{compact(total.reads)}, writes:&nbsp;{compact(total.writes)}
            </Tile>
            <Tile name="Write latency" value={latency(total.writeP50)} values={recent(s => s.writeP99)}>
                {slowest(total.writeP99, "writes")}
            </Tile>
            <Tile name="Read latency" value={latency(total.readP50)} values={recent(s => s.readP99)}>
                {slowest(total.readP99, "reads")}
            </Tile>
            <Tile
                name="Errors per second"
                value={count(total.errors)}
                values={recent(s => s.errors)}
                level={total.errors > 0 ? "bad" : undefined}>
                requests that the cluster failed to serve
            </Tile>
            <Tile
                name="CPU load"
                value={percent(total.load)}
                values={recent(s => s.load)}
                level={levelOfLoad(total.load)}>
                of the busiest node;{" "}
                <span class={levelOfLoad(total.machineLoad)}>{percent(total.machineLoad)} on the busiest machine</span>
            </Tile>
            <Tile name="Keys" value={compact(total.keys)}>
                {total.keys == null
                    ? "unknown while a shard is unreachable"
                    : `${bytes(total.bytes)} of data, each record counted once`}
            </Tile>
            <Tile name="Memory" value={bytes(total.memoryResident || null)}>
                {scope}
                <Meter label="Working memory" used={dataBesideCache(total)} of={total.memoryBudget} /> working memory:{" "}
                {bytes(dataBesideCache(total))} of {bytes(total.memoryBudget)}; cache: {bytes(total.memoryCache)}
            </Tile>
            <Tile name="Disk" value={bytes(total.diskUsed)}>
                {scope}; {bytes(total.diskFree)} free on the fullest disk
            </Tile>
            <LastBackup backup={cluster.lastBackup} />
            <Certificates nodes={cluster.nodes} />
        </section>
    );
}

const levelOfLoad = (load: number): Level | undefined => (load >= 90 ? "warning" : undefined);

const slowest = (p99: number, requests: string): string =>
    p99 ? `median; p99 is ${latency(p99)}` : `no ${requests} now`;

function LastBackup({ backup }: { backup: Cluster["lastBackup"] }) {
    if (!backup?.time) {
        return (
            <Tile name="Last backup" value={backup ? "None" : "–"} level={backup ? "warning" : undefined}>
                {backup ? "no backup has been recorded" : "not known to this node yet"}
            </Tile>
        );
    }

    const age = Math.max(0, nodeTime() - backup.time);
    return (
        <Tile name="Last backup" value={`${span(age)} ago`} level={age > 26 * hour ? "warning" : undefined}>
            {bytes(backup.bytes)}, {new Date(backup.time).toLocaleString("en-GB")}
        </Tile>
    );
}

function Certificates({ nodes }: { nodes: Cluster["nodes"] }) {
    const [first] = nodes
        .filter(node => node.certificateExpires)
        .toSorted((a, b) => a.certificateExpires! - b.certificateExpires!);
    if (!first) {
        return (
            <Tile name="Certificates" value="–">
                no node reports a certificate
            </Tile>
        );
    }

    const left = first.certificateExpires! - nodeTime();
    const level = left <= 0 ? "bad" : left < 14 * day ? "warning" : undefined;
    return (
        <Tile name="Certificates" value={left > 0 ? span(left) : "Expired"} level={level}>
            the certificate of {first.id} is valid until{" "}
            {new Date(first.certificateExpires!).toLocaleDateString("en-GB")}
        </Tile>
    );
}

function Tile(props: { name: string; value: string; values?: number[]; level?: Level; children: ComponentChildren }) {
    return (
        <div class="tile">
            <h2>{props.name}</h2>
            <p class={`figure ${props.level ?? ""}`}>{props.value}</p>
            {props.values && <Spark values={props.values} />}
            <p class="quiet">{props.children}</p>
        </div>
    );
}
