using System.Globalization;

namespace Flotilla.Wire.Rpc;

/// <summary>How a call ended.</summary>
/// <param name="Code">The status code.</param>
/// <param name="Message">An explanation, or null.</param>
/// <param name="Trailers">More trailers, with lower-case names and values of any text; null for none.</param>
public readonly record struct RpcStatus(RpcCode Code, string? Message, IReadOnlyList<KeyValuePair<string, string>>? Trailers)
{
    /// <summary>The trailer with Flotilla's stable error code, which is the same as in the HTTP API.</summary>
    public const string CodeTrailer = "flotilla-code";

    /// <summary>A status without trailers.</summary>
    public RpcStatus(RpcCode code, string? message)
        : this(code, message, null)
    {
    }

    /// <summary>Success.</summary>
    public static RpcStatus Ok => default;

    /// <summary>True for <see cref="RpcCode.Ok"/>.</summary>
    public bool IsOk => Code == RpcCode.Ok;

    /// <summary>Flotilla's stable error code, or null if the status has none.</summary>
    public string? FlotillaCode => Trailer(CodeTrailer);

    /// <summary>A status with one of Flotilla's stable error codes.</summary>
    public static RpcStatus WithCode(RpcCode code, string flotillaCode, string? message) =>
        new(code, message, [new(CodeTrailer, flotillaCode)]);

    /// <summary>The value of a trailer, or null.</summary>
    public string? Trailer(string name)
    {
        if (Trailers is not null)
        {
            foreach (var (key, value) in Trailers)
            {
                if (string.Equals(key, name, StringComparison.Ordinal))
                {
                    return value;
                }
            }
        }

        return null;
    }

    /// <summary>Converts the status to headers or trailers.</summary>
    internal IEnumerable<KeyValuePair<string, string>> ToHeaders()
    {
        yield return new("grpc-status", ((int)Code).ToString(CultureInfo.InvariantCulture));
        if (!string.IsNullOrEmpty(Message))
        {
            yield return new("grpc-message", RpcText.PercentEncode(Message));
        }

        foreach (var (name, value) in Trailers ?? [])
        {
            yield return new(name, RpcText.PercentEncode(value));
        }
    }

    /// <summary>Reads the status from headers or trailers.</summary>
    internal static RpcStatus Of(IEnumerable<KeyValuePair<string, string>> headers)
    {
        RpcCode? code = null;
        string? message = null;
        List<KeyValuePair<string, string>>? trailers = null;
        foreach (var (name, value) in headers)
        {
            if (name.Equals("grpc-status", StringComparison.OrdinalIgnoreCase))
            {
                code = ParseCode(value);
            }
            else if (name.Equals("grpc-message", StringComparison.OrdinalIgnoreCase))
            {
                message = RpcText.PercentDecode(value);
            }
            else if (name.StartsWith("flotilla-", StringComparison.OrdinalIgnoreCase))
            {
                trailers ??= [];
                trailers.Add(new(name.ToLowerInvariant(), RpcText.PercentDecode(value)));
            }
        }

        return code is { } known
            ? new RpcStatus(known, message, trailers)
            : new RpcStatus(RpcCode.Unknown, "the call ended without a status");
    }

    /// <inheritdoc/>
    public override string ToString()
    {
        if (FlotillaCode is { } code)
        {
            return $"{Code} ({code}): {Message}";
        }

        return Message is null ? $"{Code}" : $"{Code}: {Message}";
    }

    private static RpcCode? ParseCode(string text)
    {
        if (!int.TryParse(text, out var number))
        {
            return null;
        }

        return number is >= (int)RpcCode.Ok and <= (int)RpcCode.Unauthenticated ? (RpcCode)number : RpcCode.Unknown;
    }
}

/// <summary>
/// The answer of a unary handler: a message, or a status other than Ok. It is a value, so an expected error costs no stack trace.
/// </summary>
/// <typeparam name="T">The type of the message.</typeparam>
public readonly record struct RpcReply<T>(T? Message, RpcStatus Status)
    where T : class
{
    /// <summary>An answer.</summary>
    public static implicit operator RpcReply<T>(T message) => new(message, RpcStatus.Ok);

    /// <summary>A failure.</summary>
    public static implicit operator RpcReply<T>(RpcStatus status) => new(null, status);
}
