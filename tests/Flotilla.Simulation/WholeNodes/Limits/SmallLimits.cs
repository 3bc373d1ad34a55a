using Flotilla.Node;
using Flotilla.Shards.Requests;
using Flotilla.Simulation.WholeNodes.Runs;

namespace Flotilla.Simulation.WholeNodes.Limits;

/// <summary>About a thousandth of the usual limits and memory, so that a few kilobytes meet them. Each node draws its own.</summary>
internal static class SmallLimits
{
    public const int KeyBytes = 64;
    public const int ValueBytes = 1 << 10;

    /// <summary>The most that any node lets a command write, and a transaction before its last command.</summary>
    public const int MaxBatchBytes = 12 << 10;

    /// <summary>The largest budget that any node gives an entry.</summary>
    public const int MaxBudgetBytes = 8 << 10;

    /// <summary>Enough for all <see cref="Copiers"/>, even if each copy needs an entry of its own.</summary>
    public static readonly TimeSpan RequestTimeout = TimeSpan.FromSeconds(2);

    /// <summary>Returns the flags of a new node, and sets the memory of its host.</summary>
    public static NodeOptions Apply(WholeRun run, NodeOptions options)
    {
        var host = run.World.Find(options.Rpc.Host)!;
        host.HeapBytes = run.Pick([2, 4, 8, 64]) << 20;
        host.OtherBytes = host.HeapBytes / 8;
        var replica = options.Replica with
        {
            MaxKeyBytes = KeyBytes,
            MaxValueBytes = ValueBytes,
            MaxEntryBytes = 8 << 10,
            ApplyBytesPerFlush = 2 << 10,
            Moves = options.Replica.Moves with
            {
                ChunkBytes = 8 << 10,
                LargeSlotBytes = Math.Min(options.Replica.Moves.LargeSlotBytes, 16 << 10),
            },
            Limits = run.Settings.HasSmallEntries ? Draw(run) : EntryLimits.Default,
        };
        run.World.Say($"{host} has {host.HeapBytes >> 20} MiB and {replica.Limits}");
        return options with { Replica = replica };
    }

    private static EntryLimits Draw(WholeRun run) => EntryLimits.Default with
    {
        CommandSteps = run.Pick([200, 1000]),
        CommandBytes = run.Pick([8 << 10, MaxBatchBytes]),
        BatchSteps = run.Pick([200, 2000]),
        BatchBytes = run.Pick([3 << 10, MaxBatchBytes]),
        ReplyBytes = run.Pick([1200, 16 << 10]),
        RangeRecords = run.Pick([6, 100]),
        RangeBytes = run.Pick([2 << 10, 64 << 10]),
        BudgetBytes = run.Pick([1, 1 << 10, MaxBudgetBytes]),
        PartBytes = run.Pick([1 << 10, 64 << 10]),
    };
}
