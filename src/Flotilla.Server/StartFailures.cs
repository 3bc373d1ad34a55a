using System.Net;
using Flotilla.Contracts;
using Flotilla.Contracts.Http;
using Flotilla.Machines.Disk;
using Flotilla.Machines.Sockets;
using Flotilla.Node;
using Flotilla.Node.Access;
using Flotilla.Node.Cluster;
using Flotilla.Node.Gateways;
using Flotilla.Node.Gateways.Watching;
using Flotilla.Node.Operations.Joining;
using Flotilla.Node.Operations.Meters;
using Flotilla.Node.Replicas.Memory;
using Flotilla.Raft;
using Flotilla.Server.Grpc;
using Flotilla.Server.Http;
using Flotilla.Server.Redis;
using Flotilla.Shards;
using Flotilla.Storage;
using Flotilla.Storage.Checkpoints;
using Flotilla.Storage.Identity;
using Flotilla.Storage.Snapshots;
using Flotilla.Topology.Gossip;
using Flotilla.Wire.Peers;
using Flotilla.Wire.Protos;
using Flotilla.Wire.Rpc;
using Microsoft.Extensions.Logging;

namespace Flotilla.Server;

/// <summary>Words for a node that can't start.</summary>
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
            $"The data directory {options.DataDir} can't be used: {NoRoom.ReasonOf(failure).TrimEnd('.')}. Mend that, and start again.",
        _ => null,
    };
}
