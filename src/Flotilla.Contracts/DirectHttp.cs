using System.Net.Http.Headers;
using System.Net.Security;
using System.Net.Sockets;
using Flotilla.Contracts.Security;

namespace Flotilla.Contracts;

/// <summary>HTTP to nodes. It never goes through the proxy that <c>http_proxy</c> names, and follows no redirects.</summary>
internal static class DirectHttp
{
    /// <summary>
    /// A client with time limits for connecting and for each answer. With credentials it uses TLS, although URLs begin with
    /// <c>http://</c>, and sends the token with each request.
    /// </summary>
    /// <param name="connect">The timeout for opening a connection.</param>
    /// <param name="answer">The timeout for each request.</param>
    /// <param name="credentials">The certificates and the token; null for neither TLS nor a token.</param>
    /// <param name="time">The clock for the connect timeout; null for the system's clock.</param>
    /// <param name="through">Wraps or replaces the socket handler, as the simulator does; null to use that handler directly.</param>
    public static HttpClient Client(
        TimeSpan connect, TimeSpan answer, Credentials? credentials = null, TimeProvider? time = null,
        Func<SocketsHttpHandler, HttpMessageHandler>? through = null)
    {
        var settings = new SocketsHttpHandler
        {
            ConnectCallback = TlsDial.ForHttp(credentials, SslApplicationProtocol.Http11, connect, time),
            UseProxy = false,
            AllowAutoRedirect = false,

            // These clients send few requests. An idle connection may have broken unnoticed, and a new one costs little.
            PooledConnectionIdleTimeout = TimeSpan.FromSeconds(5),
        };
        var connections = new ResetTranslatingHandler(through?.Invoke(settings) ?? settings);
        return new HttpClient(credentials is null ? connections : new AuthenticatingHandler(credentials, connections)) { Timeout = answer };
    }

    /// <summary>
    /// If a connection is reset as soon as it is open, .NET throws a <see cref="SocketException"/>. This handler turns it into the
    /// <see cref="HttpRequestException"/> that callers expect.
    /// </summary>
    private sealed class ResetTranslatingHandler(HttpMessageHandler next) : DelegatingHandler(next)
    {
        protected override async Task<HttpResponseMessage> SendAsync(HttpRequestMessage request, CancellationToken cancellationToken)
        {
            try
            {
                return await base.SendAsync(request, cancellationToken).ConfigureAwait(false);
            }
            catch (SocketException reset)
            {
                throw new HttpRequestException(HttpRequestError.ConnectionError, reset.Message, reset);
            }
        }
    }

    private sealed class AuthenticatingHandler(Credentials credentials, HttpMessageHandler next) : DelegatingHandler(next)
    {
        protected override Task<HttpResponseMessage> SendAsync(HttpRequestMessage request, CancellationToken cancellationToken)
        {
            if (credentials.Token is { } token)
            {
                request.Headers.Authorization = new AuthenticationHeaderValue("Bearer", token);
            }

            return base.SendAsync(request, cancellationToken);
        }
    }
}
