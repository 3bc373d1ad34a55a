using Flotilla.Node.Network;
using Flotilla.Topology;
using Flotilla.Wire.Peers;

namespace Flotilla.Node.Gateways.Backups;

/// <summary>The steps of a backup snapshot (docs/internals/backups.md), with their numbers on the wire.</summary>
internal enum BackupStep : byte
{
    /// <summary>Begin the backup snapshot at one replica, and wait for whatever may take long.</summary>
    Check = ChangeKind.BackupCheck,

    /// <summary>Begin no new cross-shard transaction, and reply once none is open.</summary>
    Hold = ChangeKind.BackupHold,

    /// <summary>Record which transactions and slots the replica has.</summary>
    Mark = ChangeKind.BackupMark,

    /// <summary>Keep the replica's state, if its transactions and slots are unchanged since <see cref="Mark"/>.</summary>
    Keep = ChangeKind.BackupKeep,

    /// <summary>End the holds of all shards at the node.</summary>
    Release = ChangeKind.BackupRelease,

    /// <summary>Keep the states of all shards at the node, because the backup snapshot is still being read.</summary>
    Renew = ChangeKind.BackupRenew,

    /// <summary>Drop the states of all shards at the node.</summary>
    Drop = ChangeKind.BackupDrop,
}

/// <summary>A replica's reply to a step of a backup snapshot. <paramref name="Slots"/> is the number of slots of its shard.</summary>
internal sealed record BackupStepReply(ChangeCode Code, string? Detail = null, int Slots = 0)
{
    /// <summary>Converts the reply to its message on the wire.</summary>
    public CallReply Encode() =>
        new(0, default, null, default, null, Detail) { Change = new() { Code = (uint)Code, Index = (ulong)Slots } };
}

/// <summary>Asks any voter to execute one step of a backup snapshot. <see cref="KeptSnapshots"/> handles it.</summary>
internal sealed record BackupStepRequest(BackupStep Step, ulong SnapshotId) : IPeerRequest<BackupStepReply>
{
    /// <summary>Reads a request from the wire. Returns null if the call is not a step of a backup snapshot.</summary>
    public static BackupStepRequest? Decode(in CallRequest call) =>
        call.Change is { } message && Enum.IsDefined((BackupStep)message.Kind) ? new((BackupStep)message.Kind, message.Index) : null;

    /// <inheritdoc/>
    public CallRequest Encode(ShardId shard, int timeoutMs) =>
        CallRequest.ChangeOf(0, shard, timeoutMs, new() { Kind = (uint)Step, Index = SnapshotId });

    /// <inheritdoc/>
    public BackupStepReply? DecodeReply(in CallReply reply) =>
        reply.Change is { } result ? new((ChangeCode)result.Code, reply.Detail, (int)result.Index) : null;
}
