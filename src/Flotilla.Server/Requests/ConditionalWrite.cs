using Flotilla.Node;
using Flotilla.Shards.Requests;
using Version = Flotilla.Data.Version;

namespace Flotilla.Server.Requests;

/// <summary>Puts and deletes under a condition.</summary>
internal static class ConditionalWrite
{
    // Equals the gateway's default timeout for one call.
    private const int DefaultTimeoutMs = 5000;

    private const string TooBusy = "Other clients keep changing the record, so the condition could not be checked. Nothing was written.";

    /// <summary>Makes a put or delete conditional on the record's version.</summary>
    /// <param name="command">A put or a delete.</param>
    /// <param name="version">The required version; null to put only if there is no record.</param>
    public static Command Over(in Command command, Version? version)
    {
        var conditionalPut = version is null ? CommandKind.PutIfAbsent : CommandKind.CompareAndSwap;
        var kind = command.Kind == CommandKind.Delete ? CommandKind.CompareAndDelete : conditionalPut;
        return command with { Kind = kind, Expected = version.GetValueOrDefault() };
    }

    /// <summary>
    /// Executes a write under a condition that no command has, such as <c>If-Match: *</c>. It reads the record's version, checks the
    /// condition, and writes over exactly that version. If the record has changed in between, it starts again. So the condition
    /// holds at the moment of the write.
    /// </summary>
    /// <param name="gateway">Carries it out.</param>
    /// <param name="command">A put or a delete without an idempotency key: each attempt is another command.</param>
    /// <param name="holds">Whether the condition holds for a record with a version; none if there is no record.</param>
    /// <param name="call">How to carry it out. The time is for all attempts together.</param>
    public static async ValueTask<Answer> ExecuteAsync(IGateway gateway, Command command, Func<Version, bool> holds, CallOptions call)
    {
        var began = Machine.Current.GetTimestamp();
        var timeoutMs = call.TimeoutMs > 0 ? call.TimeoutMs : DefaultTimeoutMs;
        while (true)
        {
            var read = await gateway.GetAsync(command.Key, call with { Stale = false });
            if (read.Result.Code is not (ResultCode.Ok or ResultCode.NotFound))
            {
                return read;
            }

            // Only mode async answers this read with a stale record, and a stale version could make the condition fail wrongly. So the
            // condition is not checked then. That mode refuses the conditional write below, and the client gets that refusal.
            var version = read.Result.Version;
            if (!read.IsStale && !holds(version))
            {
                return read with { Result = new CommandResult(ResultCode.VersionMismatch, version, default) };
            }

            if (command.Kind == CommandKind.Delete && version.IsNone)
            {
                return read; // The condition holds, and there is nothing to delete.
            }

            var answer = await gateway.ExecuteAsync(Over(command, version.IsNone ? null : version), call);
            if (answer.Result.Code != ResultCode.VersionMismatch)
            {
                return answer;
            }

            if (Machine.Current.GetElapsedTime(began).TotalMilliseconds >= timeoutMs)
            {
                return answer with { Result = CommandResult.Of(ResultCode.Overloaded), Detail = TooBusy };
            }
        }
    }
}
