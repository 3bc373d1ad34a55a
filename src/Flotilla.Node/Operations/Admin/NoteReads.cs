using Flotilla.Wire.Peers;

namespace Flotilla.Node.Operations.Admin;

/// <summary>Tells a shard's leader which records of caches were read at a follower, so that it does not evict them as unused.</summary>
internal sealed record NoteReads(ReadOnlyMemory<byte> KeyHashes) : AdminRequest
{
    /// <inheritdoc/>
    public override Task<AdminReply> HandleAsync(AdminContext context) => context.ReplyOnLoopAsync((replica, _) =>
    {
        replica.Quotas.NoteReads(KeyHashes.Span);
        return new AdminReply(ChangeCode.Done);
    });
}
