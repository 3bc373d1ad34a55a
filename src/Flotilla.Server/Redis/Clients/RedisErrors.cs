using System.Text;
using Flotilla.Node;
using Flotilla.Shards.Requests;
using Flotilla.Shards.Requests.Batches;
using Flotilla.Topology.Descriptors;
using Flotilla.Wire.Resp;

namespace Flotilla.Server.Redis.Clients;

/// <summary>
/// The errors that Redis clients get. Errors that Redis also has use its wording. Some codes make clients resend a command, so they are
/// used only for commands that were certainly not executed, and only where that is safe (<see cref="RepeatsPipeline"/>).
/// </summary>
internal static class RedisErrors
{
    public const string CrossSlot = "CROSSSLOT Keys in request don't hash to the same slot";
    public const string CrossSlotRemedy = ". Give them one hash tag, or use a database, where any keys go together: SELECT 1, or "
        + "--resp-database for an application that insists on database 0";

    public const string LongReply = "ERR a reply may have 8 MiB; nothing was written";
    public const string Discarded = "EXECABORT Transaction discarded because of: ";
    public const string Loading = "LOADING this node has not joined its cluster yet, or is loading its data";
    public const string TooManyClients = "ERR max number of clients reached";

    /// <summary>The text after <c>OOM</c> when the listener itself refuses a command for lack of memory.</summary>
    public const string NoMemory = "this node has no memory for so many or such large requests now; nothing was written";

    private const int MaxQuotedBytes = 128; // How much of the client's command an error quotes.
    private const int MaxDetailBytes = 512; // How much of a shard's explanation for a refusal an error includes.

    /// <summary>The error for an unknown command.</summary>
    public static string Unknown(RespCommand command)
    {
        var arguments = new StringBuilder();
        for (var i = 1; i < command.Count && arguments.Length < MaxQuotedBytes; i++)
        {
            var shown = Truncated(command[i], MaxQuotedBytes - arguments.Length);
            arguments.Append('\'').Append(shown).Append("' ");
        }

        return $"ERR unknown command '{Truncated(command[0])}', with args beginning with: {arguments}";
    }

    /// <summary>The error for an unknown subcommand.</summary>
    public static string UnknownSubcommand(string command, ReadOnlyMemory<byte> subcommand) =>
        $"ERR unknown subcommand '{Truncated(subcommand)}'. Try {command.ToUpperInvariant()} HELP.";

    /// <summary>The error for keys in several slots. On the standalone port, it also says how to avoid the error.</summary>
    public static string CrossSlotFor(ClientState client) => client.Ends.IsCluster ? CrossSlot : CrossSlot + CrossSlotRemedy;

    /// <summary>The error for a command, key or value that is larger than any replica would accept.</summary>
    public static string TooLarge(ClientState client) =>
        $"ERR a key has 1 to {client.Server.Limits.MaxKeyBytes} bytes, a value up to {client.Server.Limits.MaxValueBytes}, "
        + $"a command up to {RedisBatch.MaxBytes}, and a script or transaction up to {LargeBatch.MaxBytes}; nothing was written";

    /// <summary>The error for a command such as <c>MSET</c> that is too large to be atomic.</summary>
    public static string TooManyKeys(string name, int arguments, int bytes, int maxBytes) =>
        $"ERR this {name.ToUpperInvariant()} has {arguments} arguments and {bytes} bytes, but can be atomic only up to "
        + $"{RedisBatch.MaxArguments} arguments and {maxBytes} bytes. Send its keys in several commands; nothing was written";

    /// <summary>The error for a failed batch of commands that run on the replicas.</summary>
    public static string OfRedisBatch(ClientState client, in Answer answer, bool isTransaction = false) => answer.Result.Code switch
    {
        ResultCode.BadRequest when answer.Result.Value.IsEmpty => "ERR a key must not be empty, a command has at most "
            + $"{RedisBatch.MaxArguments} arguments, a script or transaction {LargeBatch.MaxArguments}, "
            + $"and a transaction {RedisBatch.MaxOfDatabase} of KEYS, DBSIZE and FLUSHDB; nothing was written",
        ResultCode.BadRequest when isTransaction => Discarded + Truncated(answer.Result.Value, MaxDetailBytes),
        ResultCode.BadRequest => $"ERR {Truncated(answer.Result.Value, MaxDetailBytes)}; nothing was written",
        ResultCode.TooLarge => TooLarge(client),
        ResultCode.CrossShard => CrossSlotFor(client),
        ResultCode.UnsupportedInMode =>
            $"ERR {NotInMode(client.Database is { } database ? $"database {database.Name}" : "this command", in answer)}",
        _ => Of(in answer),
    };

    /// <summary>The error for a feature that needs a mode with a log. This node may not know the shard's new mode yet.</summary>
    public static string NotInMode(string what, in Answer answer) =>
        $"{what} needs the mode raft, sync or chain, but shard {answer.Shard} is in mode "
        + $"{(answer.Mode is ShardMode.Quorum or ShardMode.Async ? ShardModes.NameOf(answer.Mode.Value) : "quorum or async")}; "
        + "nothing was written";

    /// <summary>The error for a feature that needs a higher format level than the cluster has.</summary>
    public static string NeedsLevel(string what, int level) =>
        $"ERR {what.ToUpperInvariant()} needs format level {level}: finish the upgrade first, with flotilla upgrade finish";

    /// <summary>The error for a failed request.</summary>
    public static string Of(in Answer answer) => answer.Result.Reason is Reason.Busy busy
        ? $"TRYAGAIN {answer.Detail ?? busy.Text}"
        : Of(answer.Result.Code, answer.Detail);

    /// <summary>
    /// The error for a failed scan. <c>Overloaded</c> means that a shard is busy, unless the detail is <see cref="NoMemory"/>: only this
    /// node refuses a scan for lack of memory.
    /// </summary>
    public static string Of(ScanAnswer page) => page is { Code: ResultCode.Overloaded, Detail: not NoMemory }
        ? $"TRYAGAIN {page.Detail ?? new Reason.Busy(BusyCause.Queue).Text}"
        : Of(page.Code, page.Detail);

    /// <summary>The error for a result code.</summary>
    public static string Of(ResultCode code, string? detail)
    {
        var kind = Problems.Of(code);
        return $"{kind.Redis} {detail ?? kind.Detail}";
    }

    /// <summary>The error code, which is the first word of an error.</summary>
    public static string WordOf(string error) => error.IndexOf(' ', StringComparison.Ordinal) is > 0 and var end ? error[..end] : error;

    /// <summary>
    /// Whether go-redis sends a whole pipeline again if its first reply has this code, although the other commands were executed.
    /// <c>LOADING</c> has that effect too, but then no command of the pipeline touches a record.
    /// </summary>
    public static bool RepeatsPipeline(string word) => word is "TRYAGAIN" or "CLUSTERDOWN" or "NOREPLICAS";

    /// <summary>Whether an error with this code comes from the state of the cluster, so that the same command may succeed later.</summary>
    public static bool IsTransient(string word) =>
        RepeatsPipeline(word) || word is "UNAVAILABLE" or "UNCERTAIN" or "OOM" or "LOADING" or "MOVED";

    private static string Truncated(ReadOnlyMemory<byte> text, int maxBytes = MaxQuotedBytes) =>
        Encoding.UTF8.GetString(text.Span[..Math.Min(text.Length, maxBytes)]);
}
