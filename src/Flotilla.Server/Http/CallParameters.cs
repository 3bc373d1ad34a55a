using Flotilla.Node;
using Flotilla.Wire.Rpc;

namespace Flotilla.Server.Http;

/// <summary>Reads the options of a request from its query and headers.</summary>
internal static class CallParameters
{
    /// <summary>Reads <c>forward</c>, <c>consistency</c> and <c>Grpc-Timeout</c>. Returns null, or the error for the client.</summary>
    public static string? TryParse(HttpExchange exchange, in QueryParameters query, RequestLimits limits, out CallOptions call)
    {
        var forward = limits.ForwardDefault;
        var (stale, linearizable) = (false, false);
        call = default;
        if (query.Has(Parameters.Forward))
        {
            if (query.Forward is not ("true" or "false"))
            {
                return "\"forward\" must be true or false.";
            }

            forward = query.Forward is "true";
        }

        if (query.Has(Parameters.Consistency))
        {
            if (query.Consistency is not ("linearizable" or "stale"))
            {
                return "\"consistency\" must be linearizable or stale.";
            }

            stale = query.Consistency is "stale";
            linearizable = !stale;
        }

        var timeoutMs = 0;
        if (exchange.Headers.GrpcTimeout is { Count: > 0 } text)
        {
            if (!RpcText.TryParseTimeout(text.ToString(), out var timeout))
            {
                return "Grpc-Timeout must be up to eight digits and a unit: 2500m for milliseconds, 3S for seconds.";
            }

            timeoutMs = (int)Math.Clamp(timeout.TotalMilliseconds, 1, int.MaxValue);
        }

        call = new CallOptions(forward, stale, timeoutMs)
        {
            MustBeLinearizable = linearizable,
            Caller = exchange.Caller,
            Trace = exchange.Trace,
        };
        return null;
    }
}
