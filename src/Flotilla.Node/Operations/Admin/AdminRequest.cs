using Flotilla.Node.Network;
using Flotilla.Primitives;
using Flotilla.Raft;
using Flotilla.Topology;
using Flotilla.Wire.Peers;

namespace Flotilla.Node.Operations.Admin;

/// <summary>Who executes an administrative request.</summary>
internal enum Receiver
{
    /// <summary>The replica that leads the shard. Any other node replies <see cref="ChangeCode.NotLeader"/>.</summary>
    Leader,

    /// <summary>Any replica of the shard, even if the shard has no leader.</summary>
    Replica,

    /// <summary>The node that is called, which needs no replica of the shard.</summary>
    Node,
}

/// <summary>
/// An administrative request for one shard. Each kind is a record in a file of its own, which also has the code that sends and handles it,
/// and a row in <see cref="AdminCodec"/>. Every request is idempotent: repeating it returns the progress of the change.
/// </summary>
internal abstract record AdminRequest : IPeerRequest<AdminReply>
{
    /// <summary>Who executes the request.</summary>
    public virtual Receiver Receiver => Receiver.Leader;

    /// <inheritdoc/>
    public virtual int Level => FormatLevel.Oldest;

    /// <summary>The pauses with which <see cref="AdminClient.FollowAsync"/> repeats the request.</summary>
    public virtual PollInterval PollInterval => new(FirstMs: 50, LongestMs: 500);

    /// <summary>Executes the request at its receiver. It is called off the event loop, so it may wait.</summary>
    public abstract Task<AdminReply> HandleAsync(AdminContext context);

    /// <summary>Whether the change may have begun after this reply, so that a later failure does not mean "nothing was changed".</summary>
    public virtual bool MayHaveBegun(AdminReply reply) => reply.Code == ChangeCode.UnderWay || reply.MayHaveRun;

    /// <summary>What to tell the operator if the shard's leader runs a release that is below <see cref="Level"/>.</summary>
    public virtual AdminReply RefusalForOldLeader(NodeId leader, Release release) =>
        new(ChangeCode.NeedsUpgrade, $"its leader {leader} runs release {release.Name}");

    /// <inheritdoc/>
    public CallRequest Encode(ShardId shard, int timeoutMs) => CallRequest.ChangeOf(0, shard, timeoutMs, AdminCodec.Encode(this));

    /// <inheritdoc/>
    public AdminReply? DecodeReply(in CallReply reply) => AdminCodec.DecodeReply(this, reply);
}
