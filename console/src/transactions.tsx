// The transactions of several shards, in the view of the shards.

import type { Replica } from "./contract";
import { compact, pause } from "./format";
import { Table } from "./table";

/** A row for each shard that has seen any. `replicas` has those of each shard. */
export function Transactions(props: { replicas: Replica[][] }) {
    const shards = props.replicas.filter(ofShard => ofShard.some(replica => replica.transactions));
    if (shards.length === 0) {
        return null;
    }

    return (
        <section aria-label="Transactions">
            <h2>Cross-shard transactions</h2>
            <Table
                label="Table of transactions"
                columns={{
                    Shard: "text",
                    Committed: "number",
                    Conflicts: "number",
                    Open: "number",
                    Oldest: "number",
                    "Waits for": "text",
                }}>
                {shards.map(row)}
            </Table>
        </section>
    );
}

function row(replicas: Replica[]) {
    const { shard, transactions } = replicas.reduce((a, b) => (b.applied > a.applied ? b : a));
    const sum = (of: "committed" | "conflicts") =>
        replicas.reduce((all, one) => all + (one.transactions?.[of] ?? 0), 0);
    return (
        <tr key={shard}>
            <th scope="row">{shard}</th>
            <td class="number">{compact(sum("committed"))}</td>
            <td class="number">{compact(sum("conflicts"))}</td>
            <td class="number">{compact(transactions?.open ?? 0)}</td>
            <td class="number">{transactions?.open ? pause(transactions.oldestMs ?? 0) : "–"}</td>
            <td>{transactions?.open ? `shard ${transactions.waitsFor}` : "–"}</td>
        </tr>
    );
}
