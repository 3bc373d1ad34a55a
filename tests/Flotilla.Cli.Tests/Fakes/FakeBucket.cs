using System.Collections.Concurrent;
using Microsoft.AspNetCore.Builder;
using Microsoft.AspNetCore.Http;

namespace Flotilla.Cli.Tests.Fakes;

/// <summary>The bucket <c>shop</c> on a loopback port. It has only the first version of ListObjects, with one name on a page.</summary>
internal sealed class FakeBucket : IAsyncDisposable
{
    private readonly WebApplication _app = Loopback.Server(tls: null);

    public string Url => _app.Urls.First();

    public ConcurrentDictionary<string, byte[]> Objects { get; } = new(StringComparer.Ordinal);

    /// <summary>The parts of the last upload.</summary>
    public List<byte[]> Parts { get; } = [];

    /// <summary>Sees each request first. If it sets a status other than 200, that is the answer.</summary>
    public Action<HttpRequest, HttpResponse> Script { get; set; } = static (_, _) => { };

    /// <summary>Runs before an upload is completed.</summary>
    public Func<HttpResponse, Task> Completing { get; set; } = static _ => Task.CompletedTask;

    public Task StartAsync()
    {
        _app.Run(context =>
        {
            Script(context.Request, context.Response);
            return context.Response.StatusCode == 200 ? AnswerAsync(context.Request, context.Response) : Task.CompletedTask;
        });
        return _app.StartAsync();
    }

    public ValueTask DisposeAsync() => _app.DisposeAsync();

    private async Task AnswerAsync(HttpRequest request, HttpResponse response)
    {
        var key = request.Path.Value!["/shop".Length..].TrimStart('/');
        using var body = new MemoryStream();
        await request.Body.CopyToAsync(body);
        response.Headers.ETag = "\"a-1\"";
        switch (request.Method)
        {
            case var _ when request.Query.ContainsKey("uploads"):
                Parts.Clear();
                await response.WriteAsync("<Result><UploadId>1</UploadId></Result>");
                break;
            case "GET" when key.Length == 0:
                var rest = Objects.Keys.Where(name => string.CompareOrdinal(name, request.Query["marker"]) > 0).ToList();
                var page = rest.Count == 0 ? "" : $"<Contents><Key>{rest.Min(StringComparer.Ordinal)}</Key></Contents>";
                await response.WriteAsync($"<Result><IsTruncated>{rest.Count > 1}</IsTruncated>{page}</Result>");
                break;
            case "PUT":
                Parts.Add(body.ToArray());
                break;
            case "POST":
                await Completing(response);
                Objects[key] = [.. Parts.SelectMany(static part => part)];
                await response.WriteAsync("<?xml version=\"1.0\"?><CompleteMultipartUploadResult/>");
                break;
            case "DELETE" when request.Query.ContainsKey("uploadId"):
                break;
            case "DELETE":
                Objects.TryRemove(key, out _);
                break;
            case "HEAD" when !Objects.ContainsKey(key):
                response.StatusCode = 404;
                break;
            case "HEAD":
                response.ContentLength = Objects[key].Length;
                break;
            default:
                var range = request.GetTypedHeaders().Range!.Ranges.Single();
                await response.Body.WriteAsync(Objects[key].AsMemory((int)range.From!..((int)range.To! + 1)));
                break;
        }
    }
}
