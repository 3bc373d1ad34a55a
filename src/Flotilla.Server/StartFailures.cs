using Flotilla.Machines.Disk;
using Flotilla.Node;
using Flotilla.Shards;
using Flotilla.Storage;
using Flotilla.Storage.Checkpoints;
using Flotilla.Storage.Identity;
using Flotilla.Storage.Snapshots;

namespace Flotilla.Server;

/// <summary>Explains to the operator why a node can't start.</summary>
internal static class StartFailures
{
    /// <summary>What to tell the operator; null for a defect, a cancellation, or a failure that says it already.</summary>
    public static string? Explain(Exception failure, NodeOptions options) => failure switch
    {
        DataDirectoryException or WalCorruptException or WalFormatException
            or SnapshotCorruptException or SnapshotFormatException or SnapshotMissingException
            or CheckpointCorruptException or CheckpointFormatException or CheckpointMissingException or GenesisException => failure.Message,
        DamagedRecordsException => $"{failure.Message} {Rebuilding.Advice}",
        DllNotFoundException => failure.Message,
        IOException or UnauthorizedAccessException =>
            $"The data directory {options.DataDir} can't be used: {NoSpace.ReasonOf(failure).TrimEnd('.')}. Fix that, and start again.",
        _ => null,
    };
}
