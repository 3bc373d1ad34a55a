using Flotilla.Registers;
using Flotilla.Shards.Requests;

namespace Flotilla.Calls;

/// <summary>
/// Makes retries of a write idempotent in the leaderless modes, quorum and async. These are also called <i>register modes</i>, and a period
/// in such a mode is an <i>epoch</i>. A write's <i>name</i> is the identity that all its attempts carry. A write is <i>in doubt</i> if an
/// earlier attempt may have been executed.
/// </summary>
/// <remarks>
/// <para><b>The name of a register write is its version</b>: two attempts with the same version are one write, wherever they are made. If
/// an attempt without a known version got no answer, the retry would need a new version and would be a second write. The value could then
/// be seen both before and after another client's write. So no attempt that may store something leaves this process before its name is
/// known here. The replica on this node chooses a name by itself, because its answer can't be lost while this process lives. With another
/// node, the call first requests a name, which stores nothing, and then sends the write under that name. This costs gateways without a
/// replica one more round trip.</para>
/// <para><b>After its epoch has ended,</b> nobody can tell whether a write in doubt was stored. The call reports this once it has asked all
/// voters.</para>
/// <para>The leaderless modes do not support conditional writes and increments. Such a write is sent as a register write all the same,
/// which no Raft log executes either. So when it is refused, it is certain that nothing was written.</para>
/// </remarks>
internal static class RegisterNames
{
    /// <summary>The command to send as a first attempt: the write itself, or a request for its name.</summary>
    /// <param name="command">The client's command.</param>
    /// <param name="name">The name that was issued for the write; null if it has none yet.</param>
    /// <param name="location">Where the attempt is sent.</param>
    public static Command First(in Command command, RegisterName? name, Location location) =>
        name is null && location == Location.There && command.FitsRegisters
            ? command with { Value = default, WriteIdentity = new WriteIdentity.NameWanted() }
            : command with { WriteIdentity = new WriteIdentity.ByRegister(name) };

    /// <summary>The name under which an attempt may have been stored; null if unknown, because this process is about to exit.</summary>
    public static RegisterName? NameOf(WriteIdentity? identity, in Outcome outcome) => identity switch
    {
        WriteIdentity.SameWrite same => same.Name,
        WriteIdentity.ByRegister { Name: { } given } => given,
        _ => (outcome.Result.Reason as Reason.Unclear)?.Name,
    };
}
