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
    /// <c>http://</c>, and sends the token with each request. <paramref name="time"/> measures only the limit for connecting.
    /// </summary>
    public static HttpClient Client(
        TimeSpan connect, TimeSpan answer, Credentials? credentials = null, TimeProvider? time = null,
        Func<SocketsHttpHandler, HttpMessageHandler>? through = null)
    {
        var settings = new SocketsHttpHandler
        {
            ConnectCallback = TlsDial.ForHttp(credentials, SslApplicationProtocol.Http11, connect, time),
            UseProxy = false,
            AllowAutoRedirect = false,

            // These clients ask rarely. An old connection may lead nowhere, and a new one costs little.
            PooledConnectionIdleTimeout = TimeSpan.FromSeconds(5),
        };
        var connections = new EarlyResets(through?.Invoke(settings) ?? settings);
        return new HttpClient(credentials is null ? connections : new AuthenticatingHandler(credentials, connections)) { Timeout = answer };
    }

    /// <summary>If a connection is reset as soon as it is open, .NET throws the socket's own exception, which no caller expects.</summary>
    private sealed class EarlyResets(HttpMessageHandler next) : DelegatingHandler(next)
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
