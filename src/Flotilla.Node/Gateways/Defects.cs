using Flotilla.Shards.Requests;
using Microsoft.Extensions.Logging;

namespace Flotilla.Node.Gateways;

/// <summary>Builds the answers to requests that failed with an unexpected exception, which is a bug.</summary>
public static partial class Defects
{
    /// <summary>Logs the exception. After a write the answer is <c>indeterminate</c>, after a read <c>internal</c>.</summary>
    public static Answer After(CommandKind kind, Exception exception, ILogger log)
    {
        LogBroken(log, exception, kind);
        return new Answer(
            CommandResult.Of(
                kind is CommandKind.Get or CommandKind.RedisRead or CommandKind.RedisWait ? ResultCode.Internal : ResultCode.Indeterminate),
            default, default, null, null);
    }

    [LoggerMessage(
        1010, LogLevel.Error,
        "Internal error in a request ({Kind}): the client got indeterminate (a write) or internal (a read). "
        + "Please report it with this line.")]
    private static partial void LogBroken(ILogger log, Exception exception, CommandKind kind);
}
