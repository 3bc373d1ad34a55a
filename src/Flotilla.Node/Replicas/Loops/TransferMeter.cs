using System.Collections.Immutable;
using Flotilla.Raft;
using Flotilla.Shards;
using Flotilla.Topology.Descriptors;

namespace Flotilla.Node.Replicas.Loops;

/// <summary>Measures the snapshots and slot moves that one leader sends, once a second. On the loop's thread.</summary>
internal sealed class TransferMeter
{
    private const double PeriodMs = 1000;
    private const int KeptSamples = 10;

    private Dictionary<TransferTarget, List<(Instant At, long Bytes)>> _samples = [];
    private Instant _sampledAt;

    /// <summary>The running transfers with their rates. A transfer appears from its second sample on, since a rate needs two.</summary>
    public ImmutableArray<TransferProgress> Transfers { get; private set; } = [];

    /// <summary>All transfers in words, to end a sentence with; empty if there are none.</summary>
    public string Describe() => string.Concat(Transfers.Select(static transfer => $"; {TransferSummary.Of(transfer)}"));

    /// <summary>Call it after each flush.</summary>
    public void Note(Replica replica, Instant now)
    {
        if (replica.Raft.Role != Role.Leader || replica.Raft.IsQuiet)
        {
            _samples.Clear();
            Transfers = [];
        }
        else if (now.MsSince(_sampledAt) >= PeriodMs)
        {
            _sampledAt = now;
            Sample(RunningTransfers(replica).Take(TransferProgress.MaxCount), now);
        }
    }

    private static IEnumerable<TransferProgress> RunningTransfers(Replica replica)
    {
        foreach (var (node, bytes, total) in replica.Raft.SentSnapshots)
        {
            yield return new TransferProgress(new TransferTarget(node.Value, Shard: default), bytes, total, BytesPerSecond: 0);
        }

        foreach (var movesToShard in replica.Moves.MoveStatus().Where(static move => move.Slots > 0).GroupBy(static move => move.Target))
        {
            var bytes = movesToShard.Sum(static move => move.BytesPassed);
            var total = replica.Moves.BytesLeavingTo(movesToShard.Key);
            yield return new TransferProgress(new TransferTarget(Node: null, movesToShard.Key), bytes, total, BytesPerSecond: 0);
        }
    }

    private void Sample(IEnumerable<TransferProgress> present, Instant now)
    {
        var earlier = _samples;
        _samples = [];
        Transfers = [];
        foreach (var transfer in present)
        {
            // If the bytes have gone down, the transfer has begun again, and its earlier samples are dropped.
            var samples = earlier.GetValueOrDefault(transfer.To);
            if (samples is null || transfer.Bytes < samples[^1].Bytes)
            {
                samples = [];
            }

            if (samples is [var oldest, ..])
            {
                var rate = (long)((transfer.Bytes - oldest.Bytes) * 1000 / now.MsSince(oldest.At));
                var total = Math.Max(transfer.Bytes, transfer.BytesTotal); // The total is an estimate, and may be too low.
                Transfers = Transfers.Add(transfer with { BytesTotal = total, BytesPerSecond = rate });
            }

            _samples[transfer.To] = [.. samples.TakeLast(KeptSamples - 1), (now, transfer.Bytes)];
        }
    }
}
