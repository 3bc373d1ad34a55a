# docker build -f deploy/Dockerfile -t flotilla . (after `dotnet publish`, see docs/operate/deploy.md)
FROM mcr.microsoft.com/dotnet/aspnet:10.0
COPY flotilla-bin /opt/flotilla
RUN install -d -o $APP_UID -g $APP_UID -m 0700 /var/lib/flotilla
USER $APP_UID
ENV FLOTILLA_DATA_DIR=/var/lib/flotilla
VOLUME /var/lib/flotilla
EXPOSE 8001 50051
ENTRYPOINT ["dotnet", "/opt/flotilla/flotilla.dll"]
CMD ["node"]
