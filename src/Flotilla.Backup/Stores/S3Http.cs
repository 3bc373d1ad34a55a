using System.Net;
using System.Text.RegularExpressions;
using Amazon.Runtime;
using Amazon.S3.Util;

namespace Flotilla.Backup.Stores;

/// <summary>
/// Exposes what the SDK hides about an object store's responses: that a slow one is still arriving, and where a redirect leads.
/// </summary>
internal sealed class S3Http : HttpClientFactory
{
    /// <summary>
    /// Set this before a call of the SDK to observe a slow response. The handler then buffers the response itself, and calls the action
    /// whenever bytes arrive.
    /// </summary>
    public static AsyncLocal<Action?> Progress { get; } = new();

    /// <inheritdoc/>
    public override HttpClient CreateHttpClient(IClientConfig clientConfig) => new(new Handler()) { Timeout = Timeout.InfiniteTimeSpan };

    private sealed class Handler() : DelegatingHandler(new SocketsHttpHandler { AllowAutoRedirect = false })
    {
        protected override async Task<HttpResponseMessage> SendAsync(HttpRequestMessage request, CancellationToken cancellationToken)
        {
            var answer = await base.SendAsync(request, cancellationToken);
            if ((int)answer.StatusCode is >= 300 and < 400 && !IsFollowedBySdk(answer))
            {
                using (answer)
                {
                    throw new StoreException(Explain(answer, await answer.Content.ReadAsStringAsync(cancellationToken)));
                }
            }

            if (Progress.Value is { } progress)
            {
                using var arriving = answer.Content;
                answer.Content = new ByteArrayContent(await ReadAsync(arriving, progress, cancellationToken));
            }

            return answer;
        }

        // Amazon redirects requests for a new bucket. Apart from that, records go only to the address that the user named.
        private static bool IsFollowedBySdk(HttpResponseMessage answer) =>
            answer is { StatusCode: HttpStatusCode.TemporaryRedirect, Headers.Location: { IsAbsoluteUri: true } location }
            && location.Host.EndsWith(".amazonaws.com", StringComparison.Ordinal) && AmazonS3Uri.IsAmazonS3Endpoint(location);

        private static string Explain(HttpResponseMessage answer, string body)
        {
            var region = answer.Headers.TryGetValues("x-amz-bucket-region", out var regions)
                ? regions.First()
                : XmlElementText("Region");
            var redirectTarget = answer.Headers.Location is { IsAbsoluteUri: true } url
                ? $"{url.Scheme}://{url.Authority}"
                : XmlElementText("Endpoint");
            return $"it answered {(int)answer.StatusCode}, a redirect"
                + (redirectTarget.Length > 0 ? $" to {redirectTarget}" : "")
                + (region.Length > 0 ? $"; the bucket is in the region {region}" : "")
                + ". Set --s3-endpoint and --s3-region to those of the bucket";

            string XmlElementText(string name) =>
                Regex.Match(body, $"(?<=<{name}>)[^<]{{1,300}}", RegexOptions.None, Regex.InfiniteMatchTimeout).Value;
        }

        private static async Task<byte[]> ReadAsync(HttpContent content, Action progress, CancellationToken stop)
        {
            await using var body = await content.ReadAsStreamAsync(stop);
            using var whole = new MemoryStream();
            var buffer = new byte[4096];
            while (await body.ReadAsync(buffer, stop) is > 0 and var count)
            {
                await whole.WriteAsync(buffer.AsMemory(0, count), stop);
                progress();
            }

            // A store may send spaces to keep a slow response alive. Remove them, because XML allows none before its declaration.
            return whole.ToArray().AsSpan().TrimStart(" \t\r\n"u8).ToArray();
        }
    }
}
