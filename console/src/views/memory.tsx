// Where does the memory of each node go?

import type { MemoryAccounts, Sample } from "../contract";
import { byName, bytes } from "../format";
import { useKnown } from "../store";
import { Table } from "../table";

/** The working memory in use. The cache and the unwritten changes have limits of their own. */
export const dataBesideCache = (sample: Sample): number =>
    Math.max(0, sample.memoryUsed - sample.memoryCache - sample.unwritten);

const columns: [string, (accounts: MemoryAccounts, sample: Sample) => string][] = [
    ["Cache", (accounts, sample) => `${bytes(sample.memoryCache)} of ${bytes(accounts.cache)}`],
    ["Heap", accounts => bytes(accounts.heap)],
    ["RocksDB", accounts => bytes(accounts.rocksDb)],
    ["Program", accounts => bytes(accounts.program)],
    ["Left free", accounts => bytes(accounts.free)],
    ["Total", accounts => bytes(accounts.total)],
    ["In RAM now", (_, sample) => bytes(sample.memoryResident)],
];

export function Accounts() {
    const nodes = Object.entries(useKnown("numbers")?.nodes ?? {})
        .flatMap(([id, sample]) => (sample?.accounts ? [{ id, sample, accounts: sample.accounts }] : []))
        .toSorted((a, b) => byName(a.id, b.id));
    if (nodes.length === 0) {
        return null;
    }

    return (
        <section aria-label="Memory accounts">
            <h2>Memory accounts</h2>
            <p class="quiet">The memory budget of each part of a node. The cache gets the remainder.</p>
            <Table
                label="Table of memory accounts"
                columns={{ Node: "text", ...Object.fromEntries(columns.map(([name]) => [name, "number"])) }}>
                {nodes.map(({ id, sample, accounts }) => (
                    <tr key={id}>
                        <th scope="row">{id}</th>
                        {columns.map(([name, text]) => (
                            <td key={name} class="number">
                                {text(accounts, sample)}
                            </td>
                        ))}
                    </tr>
                ))}
            </Table>
        </section>
    );
}
