using Flotilla.Node;
using Flotilla.Shards.Requests;

namespace Flotilla.Server.Requests;

/// <summary>An atomic batch: all its commands take effect, or none. Used by HTTP and gRPC.</summary>
internal static class AtomicRequest
{
    /// <summary>Combines the commands of a batch into one. Returns null, or the error for the client; then nothing was done.</summary>
    /// <param name="commands">The commands.</param>
    /// <param name="itemCount">The number of items in the batch. An item without a command is refused.</param>
    /// <param name="idempotencyKey">The idempotency key of the whole batch.</param>
    /// <param name="atomic">The combined command.</param>
    public static Answer? Refusal(IReadOnlyList<Command> commands, int itemCount, WriteIdentity? idempotencyKey, out Command atomic)
    {
        atomic = default;
        if (itemCount > AtomicBatch.MaxCommands
            || commands.Sum(static c => (long)c.Key.Length + c.Value.Length) > AtomicBatch.MaxBytes)
        {
            return Refused(
                ResultCode.TooLarge,
                $"An atomic batch has at most {AtomicBatch.MaxCommands} commands, and {AtomicBatch.MaxBytes} bytes of keys and values. "
                + "Nothing was written.");
        }

        var hasNullItems = commands.Count < itemCount;
        var hasUnsupportedCommand = commands.Any(static c => c.Kind is CommandKind.Get or CommandKind.Expire);
        if (commands.Count == 0 || hasNullItems || hasUnsupportedCommand)
        {
            return Refused(ResultCode.BadRequest,
                "An atomic batch needs at least one command, and allows only puts, deletes, increments and checks: no gets, expires or "
                    + "null entries. Nothing was written.");
        }

        atomic = Command.Atomic(commands) with { WriteIdentity = idempotencyKey };
        return null;
    }

    /// <summary>The results of the commands, if all took effect.</summary>
    public static Answer[] AnswersOf(Answer answer) =>
        [.. AtomicBatch.ResultsOf(answer.Result).Select(result => answer with { Result = result })];

    private static Answer Refused(ResultCode code, string detail) => new(CommandResult.Of(code), default, default, null, detail);
}
