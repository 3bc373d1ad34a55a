using Flotilla.Node;
using Flotilla.Node.Replicas.Memory;
using Flotilla.Scripts;
using Flotilla.Shards.Hosting;
using Microsoft.Extensions.Logging;

namespace Flotilla.Server;

/// <summary>Gives the Lua engine the limits, the clock and the log of its node.</summary>
internal static partial class NodeScripts
{
    // Indexed by the level of redis.log: LOG_DEBUG, LOG_VERBOSE, LOG_NOTICE and LOG_WARNING.
    private static readonly LogLevel[] Levels = [LogLevel.Trace, LogLevel.Debug, LogLevel.Information, LogLevel.Warning];

    /// <summary>The options of a node's replicas, with the node's script engine and pub/sub delivery.</summary>
    public static ReplicaOptions AddTo(NodeOptions options, IChannels channels, ILoggerFactory loggers) =>
        options.Replica with { Scripts = EngineOf(options, loggers), Channels = channels };

    private static ScriptEngine EngineOf(NodeOptions options, ILoggerFactory loggers)
    {
        var machine = Machine.Current;
        var log = loggers.CreateLogger<ScriptEngine>();
        var began = machine.GetTimestamp();
        return new ScriptEngine
        {
            TimeLimitMs = (int)options.ScriptTimeout.TotalMilliseconds,
            MemoryBytes = MemoryBudget.OfProcess.ScriptBytes,
            ClockMs = () => machine.GetElapsedTime(began).TotalMilliseconds,
            ThreadTime = () => (machine.ThreadTime, machine.CollectionPauses),
            Log = (level, text) => ScriptSays(log, Levels[level], text),
        };
    }

    [LoggerMessage(EventId = 1090, Message = "A script says: {Text}")]
    private static partial void ScriptSays(ILogger logger, LogLevel level, string text);
}
