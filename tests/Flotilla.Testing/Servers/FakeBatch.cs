using System.Text.Json.Nodes;
using System.Text.Unicode;
using Microsoft.AspNetCore.Http;
using Microsoft.AspNetCore.Http.Features;

namespace Flotilla.Testing.Servers;

/// <summary>
/// Serves <c>POST /batch</c> of <see cref="FakeServer"/>. Each command becomes a single request, so that scripts see and refuse
/// commands one by one. A key that is too long or forbidden refuses the whole batch before anything is executed. If a script breaks the
/// connection of one command, the batch's connection breaks after all commands were executed.
/// </summary>
internal static class FakeBatch
{
    /// <summary>Answers a batch.</summary>
    /// <param name="context">The request.</param>
    /// <param name="body">Its body.</param>
    /// <param name="single">Answers a single request.</param>
    public static async Task AnswerAsync(HttpContext context, byte[] body, Func<HttpContext, Task> single)
    {
        var request = JsonNode.Parse(body)!;
        if (request["commands"]!.AsArray().ToList().FindIndex(IsTooLong) is >= 0 and var tooLong)
        {
            context.Response.StatusCode = 413;
            context.Response.ContentType = "application/problem+json";
            var detail = $"commands[{tooLong}]: the key is too long";
            await context.Response.WriteAsync(
                new JsonObject { ["status"] = 413, ["code"] = "too_large", ["detail"] = detail }.ToJsonString());
            return;
        }

        if (request["commands"]!.AsArray().Any(static command => (string?)command?["key"] is FakeServer.ForbiddenKey))
        {
            context.Response.StatusCode = 403;
            await context.Response.WriteAsync(
                new JsonObject { ["type"] = "urn:flotilla:problem:forbidden", ["status"] = 403, ["code"] = "forbidden" }.ToJsonString());
            return;
        }

        var results = new JsonArray();
        var isBroken = false;
        var place = 0;
        foreach (var command in request["commands"]!.AsArray())
        {
            var result = command is null ? null : await AnswerAsync(command.AsObject(), place);
            if (request["atomic"] is not null && (int)result!["status"]! is >= 400 and var status)
            {
                // The commands before this one were executed here. A real cluster would not have executed them.
                context.Response.StatusCode = status;
                result["command"] = place;
                await context.Response.WriteAsync(result.ToJsonString());
                return;
            }

            results.Add(result);
            place++;
        }

        if (isBroken)
        {
            context.Abort();
            return;
        }

        context.Response.ContentType = "application/json";
        await context.Response.WriteAsync(new JsonObject { ["results"] = results }.ToJsonString());

        async Task<JsonNode> AnswerAsync(JsonObject command, int place)
        {
            var one = RequestOf(context, command, place);
            using var lifetime = new Lifetime(context.RequestAborted);
            using var answer = new MemoryStream();
            one.Features.Set<IHttpRequestLifetimeFeature>(lifetime);
            one.Response.Body = answer;
            await single(one);
            isBroken |= lifetime.IsAborted;
            if ((string)command["op"]! == "check" && one.Response.StatusCode is (200 or 404))
            {
                // 404 means that there is no record, as the condition asks.
                return new JsonObject { ["status"] = 200 };
            }

            var version = one.Response.Headers.ETag.ToString().Trim('"');
            var result = one.Response.StatusCode == 200 && one.Request.Method == "GET" ? ValueOf(answer.ToArray())
                : lifetime.IsAborted ? [] : JsonNode.Parse(answer.ToArray())!.AsObject();
            result["status"] = one.Response.StatusCode;
            if (version.Length > 0)
            {
                result["version"] = version;
            }

            return result;
        }
    }

    private static bool IsTooLong(JsonNode? command)
    {
        var length = (string?)command?["keyBase64"] is { } base64 ? Convert.FromBase64String(base64).Length
            : System.Text.Encoding.UTF8.GetByteCount((string?)command?["key"] ?? "");
        return length > FakeServer.MaxKeyBytes;
    }

    private static DefaultHttpContext RequestOf(HttpContext batch, JsonObject command, int place)
    {
        var op = (string)command["op"]!;
        var base64 = (string?)command["keyBase64"];
        var target = base64 is null ? $"/kv/{Uri.EscapeDataString((string)command["key"]!)}"
            : $"/kv?keyBase64={Uri.EscapeDataString(base64)}";
        var one = new DefaultHttpContext();
        one.Features.Get<IHttpRequestFeature>()!.RawTarget = target;
        one.Request.QueryString = new QueryString(base64 is null ? "" : target[3..]);
        one.Request.Method = op switch { "put" => "PUT", "get" or "check" => "GET", "delete" => "DELETE", _ => "POST" };
        one.Request.ContentType = "application/json";
        if (op != "get" && batch.Request.Headers["Idempotency-Key"].ToString() is { Length: > 0 } key)
        {
            var end = key.IndexOf(';', StringComparison.Ordinal);
            one.Request.Headers["Idempotency-Key"] = $"{(end < 0 ? key : key[..end])}/{place}{(end < 0 ? "" : key[end..])}";
        }

        if (op != "get" && batch.Request.Headers.TryGetValue("Idempotency-Retry", out var retry))
        {
            one.Request.Headers["Idempotency-Retry"] = retry;
        }

        if ((string?)command["ifVersion"] is { } version)
        {
            one.Request.Headers.IfMatch = $"\"{version}\"";
        }

        if (command["ifAbsent"] is not null)
        {
            one.Request.Headers.IfNoneMatch = "*";
        }

        var fields = command.Where(static f => f.Key is "value" or "valueBase64" or "ttlSeconds" or "increment").Select(
            static f => KeyValuePair.Create(f.Key, f.Value?.DeepClone()));
        one.Request.Body = new MemoryStream(System.Text.Encoding.UTF8.GetBytes(new JsonObject(fields).ToJsonString()));
        return one;
    }

    private static JsonObject ValueOf(byte[] value) => Utf8.IsValid(value)
        ? new JsonObject { ["value"] = System.Text.Encoding.UTF8.GetString(value) }
        : new JsonObject { ["valueBase64"] = Convert.ToBase64String(value) };

    private sealed class Lifetime(CancellationToken gone) : IHttpRequestLifetimeFeature, IDisposable
    {
        private readonly CancellationTokenSource _aborted = CancellationTokenSource.CreateLinkedTokenSource(gone);

        public bool IsAborted { get; private set; }

        public CancellationToken RequestAborted
        {
            get => _aborted.Token;
            set => throw new NotSupportedException();
        }

        public void Abort() => IsAborted = true;

        public void Dispose() => _aborted.Dispose();
    }
}
