// Is the cluster healthy, does it survive one more failure, and what is to be done?
import type { ComponentChildren } from "preact";
import type { Sample, Shard } from "../contract";
import { byName, bytes, compact, count, latency, margin, plural } from "../format";
import { Command, Explain, Mark, Meter, Spark } from "../parts";
import { Quotas } from "../quotas";
import { history, useKnown } from "../store";
import { Transfers } from "../transfers";
import { Zones } from "../zones";
import { dataBesideCache } from "./memory";

export function OverviewView() {
    const cluster = useKnown("cluster");
    const total = useKnown("numbers")?.total;
    const lab = useKnown("hello")?.lab;
    if (!cluster) {
        return <p class="empty">Waiting for the state of the cluster.</p>;
    }

    return (
        <>
            <Explain>
                Flotilla splits its keys among shards: <a href="#/ring">see where a key lives</a>. Each shard is copied
                to several nodes, which agree on every write by Raft: <a href="#/shards">watch their logs</a>. If the
                network splits, either consistency or availability has to give way: <a href="#/cap">choose which</a>.
                {lab && (
                    <>
                        {" "}
                        Then <a href="#/chaos">break a node</a> and see that nothing is lost.
                    </>
                )}
            </Explain>
            <section class={`hero ${cluster.health.level}`} aria-label="Health">
                <Mark level={cluster.health.level} />
                <div>
                    <p class="sentence">{cluster.health.sentence}</p>
                    <Margins shards={cluster.shards} />
                </div>
            </section>
            {cluster.warnings.length > 0 && (
                <ul class="warnings" aria-label="Warnings">
                    {cluster.warnings.map(warning => (
                        <li key={warning.text}>
                            <Mark level={warning.level} />
                            <div>
                                <p>{warning.text}</p>
                                {warning.command && <Command text={warning.command} />}
                            </div>
                        </li>
                    ))}
                </ul>
            )}
            {total && <Tiles total={total} />}
            <Transfers shards={cluster.shards} />
            {cluster.hasQuotas && <Quotas />}
            <Zones cluster={cluster} />
            <Nodes />
        </>
    );
}

/** A square for each shard, with how many more nodes it may lose. */
function Margins(props: { shards: Shard[] }) {
    const groups = Map.groupBy(
        props.shards.filter(s => s.state !== "retired"),
        shard => shard.spare,
    );
    const words = [...groups]
        .sort(([a], [b]) => a - b)
        .map(
            ([spare, shards]) =>
                `${plural(shards.length, "shard")} ${spare < 0 && shards.length > 1 ? "take no writes now" : margin(spare)}`,
        );
    return (
        <>
            <p class="quiet">{words.join(", ")}.</p>
            <div class="margins" aria-hidden="true">
                {props.shards.map(shard => (
                    <span
                        key={shard.shard}
                        class={shard.spare < 0 ? "bad" : shard.spare === 0 ? "warning" : "good"}
                        title={`Shard ${shard.shard}`}>
                        {shard.spare < 0 ? "×" : shard.spare}
                    </span>
                ))}
            </div>
        </>
    );
}

function Tiles(props: { total: Sample }) {
    const { total } = props;
    const recent = history.slice(-120);
    const calls = total.reads + total.writes;
    return (
        <section class="tiles" aria-label="Numbers of the whole cluster">
            <Tile
                name="Operations a second"
                value={compact(calls)}
                values={recent.map(m => m.total.reads + m.total.writes)}>
                {compact(total.reads)} reads, {compact(total.writes)} writes
            </Tile>
            <Tile name="Write latency" value={latency(total.writeP50)} values={recent.map(m => m.total.writeP99)}>
                {slowest(total.writeP99, "writes")}
            </Tile>
            <Tile name="Read latency" value={latency(total.readP50)} values={recent.map(m => m.total.readP99)}>
                {slowest(total.readP99, "reads")}
            </Tile>
            <Tile
                name="Errors a second"
                value={count(total.errors)}
                values={recent.map(m => m.total.errors)}
                isBad={total.errors > 0}>
                calls that the cluster failed to serve
            </Tile>
            <Tile name="Keys" value={compact(total.keys)}>
                {total.keys == null
                    ? "unknown while no replica of some shard answers"
                    : `${bytes(total.bytes)} of data, each record counted once`}
            </Tile>
            <Tile name="Memory" value={bytes(total.memoryResident || null)}>
                in RAM, all nodes and routers
                <br />
                <Meter label="Memory for data" used={dataBesideCache(total)} of={total.memoryBudget} /> data takes{" "}
                {bytes(dataBesideCache(total))} of its limit of {bytes(total.memoryBudget)}, beside a cache of{" "}
                {bytes(total.memoryCache)}
            </Tile>
            <Tile name="Disk" value={bytes(total.diskUsed)}>
                in the data directories of all nodes; {bytes(total.diskFree)} free on the fullest disk
            </Tile>
        </section>
    );
}

const slowest = (p99: number, calls: string): string =>
    p99 ? `1 in 100 takes ${latency(p99)} or more` : `no ${calls} now`;

function Tile(props: {
    name: string;
    value: string;
    values?: (number | null)[];
    isBad?: boolean;
    children: ComponentChildren;
}) {
    return (
        <div class={`tile ${props.isBad ? "bad" : ""}`}>
            <h2>{props.name}</h2>
            <p class="figure">{props.value}</p>
            {props.values && <Spark values={props.values} />}
            <p class="quiet">{props.children}</p>
        </div>
    );
}

function Nodes() {
    const nodes = useKnown("cluster")!.nodes.toSorted((a, b) => byName(a.id, b.id));
    const numbers = useKnown("numbers")?.nodes ?? {};
    return (
        <section aria-label="Nodes">
            <h2>Nodes</h2>
            <div class="scroll" tabIndex={0} role="region" aria-label="Table of nodes">
                <table>
                    <thead>
                        <tr>
                            <th>Node</th>
                            <th>State</th>
                            <th class="number">Leads</th>
                            <th class="number">Replicas</th>
                            <th class="number">Operations/s</th>
                            <th class="number">Write p99</th>
                            <th class="number">Log sync</th>
                            <th class="number">RAM</th>
                            <th>Memory for data</th>
                            <th class="number">Disk</th>
                            <th>Address</th>
                            <th>Release</th>
                        </tr>
                    </thead>
                    <tbody>
                        {nodes.map(node => {
                            const now = node.alive ? numbers[node.id] : undefined;
                            return (
                                <tr key={node.id} class={node.alive ? "" : "down"}>
                                    <th scope="row">{node.id}</th>
                                    <td>
                                        <Mark level={node.alive ? "good" : "bad"} />{" "}
                                        {node.alive ? "up" : "does not answer"}
                                    </td>
                                    <td class="number">{node.leads}</td>
                                    <td class="number">{node.replicas}</td>
                                    <td class="number">{compact(now && now.reads + now.writes)}</td>
                                    <td class="number">{latency(now?.writeP99)}</td>
                                    <td class="number">{latency(now?.sync)}</td>
                                    <td class="number">{bytes(now?.memoryResident || null)}</td>
                                    <td>
                                        {now && (
                                            <Meter
                                                label={`Memory for data of ${node.id}`}
                                                used={dataBesideCache(now)}
                                                of={now.memoryBudget}
                                            />
                                        )}
                                    </td>
                                    <td class="number">{bytes(now?.diskUsed)}</td>
                                    <td>{node.http ?? "not known"}</td>
                                    <td>{node.release ?? "not known"}</td>
                                </tr>
                            );
                        })}
                    </tbody>
                </table>
            </div>
        </section>
    );
}
