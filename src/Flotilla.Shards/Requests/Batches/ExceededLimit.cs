using System.Text;

namespace Flotilla.Shards.Requests.Batches;

/// <summary>
/// The messages for a Redis transaction that fails as a whole because it exceeds a limit. "It" in each message is the transaction. Replicas
/// store the results for retries, so these texts are part of the replicated format and must not change.
/// </summary>
internal static class ExceededLimit
{
    public const string CopiesTooMuch = "it has over 1000 commands, and they would copy more than 1 GiB";
    public const string PreparesTooMuch = "it spans shards, and would write more at one of them than the smallest node has memory for";
    public const string RepliesTooMuch = "its replies would have more than 8 MiB";
    public const string ListsTooMuch = "it needs the whole database, which has more than 10000 keys or 8 MiB";

    public static string WritesTooMuch(EntryLimits limits) => $"it would write more than {limits.BatchMebibytes} MiB";

    public static string WorksTooMuch(EntryLimits limits) =>
        $"its commands would take more than {(limits.BatchSteps > EntryLimits.Unnamed.BatchSteps ? "sixteen" : "four")} million steps";

    public static string IsTooLongFor(int maxBytes) => $"its commands, with those of its scripts, have more than {maxBytes >> 20} MiB";

    /// <summary>The result of a transaction that has exceeded a limit.</summary>
    public static CommandResult Refusal(string limit) => new(ResultCode.BadRequest, default, Encoding.ASCII.GetBytes(limit));
}
