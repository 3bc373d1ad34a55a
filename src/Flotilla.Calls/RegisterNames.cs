using Flotilla.Registers;
using Flotilla.Shards.Requests;

namespace Flotilla.Calls;

/// <summary>How a write happens once while its shard is open in a register mode: what its attempts carry.</summary>
/// <remarks>
/// <para><b>The name of a register write is its version</b>: two attempts under one version are one write, wherever they are made. A write
/// that was tried under none, and whose attempt ended without an answer, could only be tried again under another version, as another write:
/// it may be seen before and after somebody else's. So no attempt that may store something leaves this process before its name is known
/// here. The replica on this node draws one by itself, since its answer can't get lost while this process lives. From another node the name
/// comes first, which stores nothing, and then the write goes there under it: one more exchange, for gateways without a replica.</para>
/// <para><b>Behind the end of its epoch</b> nobody can tell of a write in doubt whether it was stored: once all voters have been asked that
/// is the answer.</para>
/// <para>What registers don't carry, conditions and increments, is sent such that it never goes into a log either, and so is refused
/// definitely.</para>
/// </remarks>
internal static class RegisterNames
{
    /// <summary>What a first attempt carries.</summary>
    /// <param name="command">As the client wants it.</param>
    /// <param name="name">The name that was drawn for it; null for none yet.</param>
    /// <param name="location">Where it goes.</param>
    public static Command First(in Command command, RegisterName? name, Location location) =>
        name is null && location == Location.There && command.FitsRegisters
            ? command with { Value = default, WriteIdentity = new WriteIdentity.NameWanted() }
            : command with { WriteIdentity = new WriteIdentity.ByRegister(name) };

    /// <summary>The name under which an attempt may have been stored; null if none is known, since this process is about to end.</summary>
    public static RegisterName? NameOf(WriteIdentity? once, in Outcome outcome) => once switch
    {
        WriteIdentity.SameWrite same => same.Name,
        WriteIdentity.ByRegister { Name: { } given } => given,
        _ => (outcome.Result.Reason as Reason.Unclear)?.Name,
    };
}
