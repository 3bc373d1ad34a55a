using Flotilla.Node;

namespace Flotilla.Server.Http;

/// <summary><c>/kv</c> without a key in the path. The query selects one record by <c>keyBase64</c>, several keys, or a listing.</summary>
internal sealed class KvQueryRoute(IGateway gateway, HttpServerOptions options)
{
    private readonly RecordRoutes _records = new(gateway, options);
    private readonly TogetherRoute _together = new(gateway, options);
    private readonly ListRoute _list = new(gateway, options);

    /// <summary>Answers a request.</summary>
    public Task Answer(HttpExchange exchange, RequestTarget target)
    {
        if (exchange.Verb is not (Verbs.Get or Verbs.Head) || HasParameter(target.Query, "keyBase64="))
        {
            return _records.RecordByBase64(exchange, target);
        }

        return HasParameter(target.Query, "keys=") ? _together.Answer(exchange, target) : _list.List(exchange, target);
    }

    // An encoded value can't contain an ampersand.
    private static bool HasParameter(ReadOnlySpan<char> query, ReadOnlySpan<char> nameAndEquals)
    {
        foreach (var parameter in query.Split('&'))
        {
            if (query[parameter].StartsWith(nameAndEquals, StringComparison.Ordinal))
            {
                return true;
            }
        }

        return false;
    }
}
