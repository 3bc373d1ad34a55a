using Flotilla.Machines.Disk;
using Flotilla.Storage.Identity;
using Flotilla.Testing;

namespace Flotilla.Simulation.WholeNodes.Syncs;

/// <summary>The syncs of a node that can fail.</summary>
internal enum SyncTarget
{
    /// <summary>A segment of the log, while the node serves.</summary>
    Log,

    /// <summary>A segment of the log, while the node starts after a kill.</summary>
    LogAtStart,

    /// <summary>The folder of the log, while the node starts after a kill.</summary>
    LogFolder,

    /// <summary>The identity file, when a shard is added.</summary>
    Identity,

    /// <summary>The data directory, after the identity file was renamed.</summary>
    DataDirectory,

    /// <summary>A checkpoint of the records.</summary>
    Records,

    /// <summary>The folder of the records, after a checkpoint was renamed.</summary>
    RecordsFolder,

    /// <summary>A checkpoint of the registers, when mode quorum ends.</summary>
    Registers,

    /// <summary>The folder of the snapshots, after a checkpoint of the registers was renamed.</summary>
    RegistersFolder,
}

/// <summary>The failed sync that a seed prescribes.</summary>
/// <param name="Target">Which sync fails.</param>
/// <param name="StrikesAll">The sync fails once on every node, so that no healthy replica can hide a loss. Otherwise on one node.</param>
/// <param name="LacksSpace">The error is ENOSPC, as on a full thin volume, after which nodes may go on. Otherwise it is EIO.</param>
internal sealed record SyncFault(SyncTarget Target, bool StrikesAll, bool LacksSpace)
{
    /// <summary>The run switches to mode quorum and back, since only that writes a checkpoint of the registers.</summary>
    public bool NeedsRegisters => Target is SyncTarget.Registers or SyncTarget.RegistersFolder;

    /// <summary>The fault for the seed that is <paramref name="number"/> after the first. The targets take turns.</summary>
    public static SyncFault Of(ulong number)
    {
        var targets = (ulong)Enum.GetValues<SyncTarget>().Length;
        var round = number / targets;
        return new SyncFault((SyncTarget)(number % targets), StrikesAll: round % 4 < 2, LacksSpace: round % 2 == 1);
    }

    /// <summary>The error of the sync of a file or folder.</summary>
    public IOException ErrorOf(string name) => LacksSpace
        ? new IOException($"The sync of '{name}' failed: No space left on device.", NoSpace.DiskFull)
        : new IOException($"The sync of '{name}' failed: Input/output error.");

    /// <summary>Whether an operation of a disk is a sync of the target.</summary>
    public bool Matches(DiskOperation operation, string name) => (Target, operation) switch
    {
        (SyncTarget.Log or SyncTarget.LogAtStart, DiskOperation.Sync) => name.EndsWith(".wal", StringComparison.Ordinal),
        (SyncTarget.LogFolder, DiskOperation.SyncDirectory) => name is "wal",
        (SyncTarget.Identity, DiskOperation.Sync) => name.StartsWith(IdentityFile.Name, StringComparison.Ordinal),
        (SyncTarget.DataDirectory, DiskOperation.SyncDirectory) => name is "",
        (SyncTarget.Records, DiskOperation.Sync) => name.StartsWith("records/", StringComparison.Ordinal),
        (SyncTarget.RecordsFolder, DiskOperation.SyncDirectory) => name is "records",
        (SyncTarget.Registers, DiskOperation.Sync) => name.EndsWith(".registers.tmp", StringComparison.Ordinal),
        (SyncTarget.RegistersFolder, DiskOperation.SyncDirectory) => name is "snapshots",
        _ => false,
    };
}
