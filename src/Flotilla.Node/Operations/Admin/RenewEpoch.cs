using Flotilla.Registers;
using Flotilla.Wire.Peers;

namespace Flotilla.Node.Operations.Admin;

/// <summary>
/// Asks a shard's leader to end a register epoch and begin another one. An epoch is a period in a leaderless mode (quorum or async), during
/// which writes bypass the Raft log. Ending it moves these writes into the log. <see cref="OverlayBound"/> sends the request when they take
/// too much memory.
/// </summary>
/// <param name="Epoch">The epoch to end. Nothing happens if it has already ended.</param>
internal sealed record RenewEpoch(RegisterEpoch Epoch) : AdminRequest
{
    /// <inheritdoc/>
    public override Task<AdminReply> HandleAsync(AdminContext context) => context.ReplyOnLoopAsync((replica, _) =>
    {
        replica.Registers.RenewEpoch(Epoch);
        return new AdminReply(ChangeCode.UnderWay);
    });
}
