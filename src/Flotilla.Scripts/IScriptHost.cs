namespace Flotilla.Scripts;

/// <summary>
/// The interface through which a Lua script runs Redis commands, and its only access to the outside. A command is passed as its name
/// followed by its arguments.
/// </summary>
public interface IScriptHost
{
    /// <summary>The memory that the host holds for the script.</summary>
    long HeldBytes { get; }

    /// <summary>The work of the last <see cref="TryCall"/>, in steps of 2 to 200 ns.</summary>
    long LastSteps { get; }

    /// <summary>Runs a command. False if it cannot finish yet: the script then pauses, and repeats the call when it continues.</summary>
    /// <param name="command">The command, which the host may keep.</param>
    /// <param name="isResp2">The script expects the shapes of RESP2.</param>
    /// <param name="usesReply">False if the script certainly drops a reply that is no error.</param>
    /// <param name="reply">The reply as RESP3, valid until the next call.</param>
    bool TryCall(ReadOnlyMemory<byte>[] command, bool isResp2, bool usesReply, out ReadOnlyMemory<byte> reply);

    /// <summary>Whether the user has permission to run a command; null if there is no such command.</summary>
    bool? Allows(ReadOnlyMemory<byte>[] command);
}
