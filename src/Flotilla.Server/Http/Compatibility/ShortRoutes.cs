namespace Flotilla.Server.Http.Compatibility;

/// <summary>The compatibility routes for one record, which take the key and the value in the URL.</summary>
/// <param name="services">The gateway and the limits.</param>
/// <param name="operation">What the route does to the record, whatever the request's method is: Get, Put or Delete.</param>
internal sealed class ShortRoutes(RouteServices services, Verbs operation)
{
    private readonly RecordRoutes _records = new(services.Gateway, services.Options);

    /// <summary><c>/put?key=&amp;val=</c>, <c>/get?key=</c> and <c>/delete?key=</c>.</summary>
    public Task ByQuery(HttpExchange exchange, RequestTarget target)
    {
        const Parameters known = Parameters.Key | Parameters.Value | Parameters.Forward | Parameters.Consistency | Parameters.TtlSeconds;
        if (!QueryParameters.TryParse(target.Query, known, strict: false, out var query, out var problem))
        {
            return exchange.Fail(Problems.BadRequest, problem);
        }

        if (!query.Has(Parameters.Key) || (operation == Verbs.Put && !query.Has(Parameters.Value)))
        {
            return exchange.Fail(
                Problems.BadRequest,
                operation == Verbs.Put ? "Key and value are needed: /put?key=…&val=…." : "The key is missing: ?key=….");
        }

        if (!PercentEncoding.TryDecode(query.Key, plusIsSpace: true, out var key)
            || !PercentEncoding.TryDecode(query.Value, plusIsSpace: true, out var value))
        {
            return exchange.Fail(Problems.BadRequest, RecordRoutes.BadEncoding);
        }

        return Execute(exchange, key, query, value);
    }

    /// <summary><c>/Get/{key}</c> and <c>/Put/{key}/{value}</c>.</summary>
    public Task ByPath(HttpExchange exchange, RequestTarget target)
    {
        const Parameters known = Parameters.Forward | Parameters.Consistency | Parameters.TtlSeconds;
        if (!QueryParameters.TryParse(target.Query, known, strict: false, out var query, out var problem))
        {
            return exchange.Fail(Problems.BadRequest, problem);
        }

        // "/Get/" and "/Put/" have the same length. For a put, the value is split off the key below.
        var rawKey = target.Path["/Get/".Length..];
        ReadOnlySpan<char> rawValue = default;
        if (operation == Verbs.Put)
        {
            var slash = rawKey.IndexOf('/');
            if (slash < 0)
            {
                return exchange.Fail(
                    Problems.BadRequest, "The value is missing: /Put/{key}/{value}. A slash inside the key is written %2F.");
            }

            rawValue = rawKey[(slash + 1)..];
            rawKey = rawKey[..slash];
        }

        if (!PercentEncoding.TryDecode(rawKey, plusIsSpace: false, out var key)
            || !PercentEncoding.TryDecode(rawValue, plusIsSpace: false, out var value))
        {
            return exchange.Fail(Problems.BadRequest, RecordRoutes.BadEncoding);
        }

        return Execute(exchange, key, query, value);
    }

    private Task Execute(HttpExchange exchange, byte[] key, in QueryParameters query, byte[] value) => operation == Verbs.Put
        ? _records.WithKey(exchange, key, query, operation, value)
        : _records.WithKey(exchange, key, query, operation);
}
